/** The steps of the aged benchmark. Each runs on a single node with its own copy of the store. */

import { execFile, execFileSync } from 'node:child_process';
import { randomInt, randomUUID } from 'node:crypto';
import { readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import * as v from 'valibot';
import type * as Client from '../../src/client/index.ts';
import { builtClient } from '../harness/built-client.ts';
import { type Cluster, SECOND_PORT_OFFSET } from '../harness/cluster.ts';
import { untilIdle } from '../harness/cpu-time.ts';
import { median } from '../harness/figures.ts';
import type { NodeProcess } from '../harness/node-process.ts';
import { postgresBin } from '../postgres/sides.ts';
import { levelScanUs, postgresBytesOf, SCAN_ROUNDS } from './baselines.ts';
import { indexPathOf, untilIndexed } from './index-wait.ts';
import { orderNamespace, type Shop } from './shop.ts';
import { buildProjection } from './store.ts';

export type Figures = Readonly<Record<string, number>>;

export interface Trial {
  readonly shop: Shop;
  readonly cluster: Cluster;
  readonly node: NodeProcess;
  readonly client: Client.FlotillaClient;
  readonly checkout: string;
  readonly port: number;
  readonly seconds: number;
  /** Aborted when the step ends or exceeds its time limit. */
  readonly signal: AbortSignal;
  /** Prints what `work` costs the node, with the figures that it returns. */
  measure(cost: string, work: () => Promise<Figures | undefined>): Promise<void>;
}

export const MIB = 2 ** 20;
const COMMANDS_PER_SECOND = 20;

export const STEPS = {
  async disk({ measure, cluster, shop, port, signal }) {
    const bin = postgresBin([]);
    const bytes = bin === '' ? undefined : await postgresBytesOf(shop, bin, port + SECOND_PORT_OFFSET, signal);
    await measure('disk space', async () => {
      const figures = diskSpaceOf(cluster.directory, shop);
      if (bytes === undefined) return figures;
      const postgresBytesPerCommand = bytes / shop.commands;
      return {
        ...figures,
        postgresBytesPerCommand,
        timesPostgres: Number(figures['bytesPerCommand']) / postgresBytesPerCommand,
      };
    });
  },

  async restart(trial) {
    await trial.node.stop('SIGKILL');
    await trial.measure('restart until a command succeeds', async () => {
      await start(trial);
      await command({ ...trial, client: trial.cluster.connect() });
      return undefined;
    });
  },

  async commands(trial) {
    const run = async (): Promise<undefined> => {
      for (let sent = 0; sent < 100; sent++) await command(trial);
    };
    await run();
    await trial.measure('100 commands', run);
  },

  async reads({ measure, client, shop }) {
    await measure('a customer by tag', () => counted(client.read({ tags: [shop.sampleTag] })));
    await measure('refunds by type', () => counted(client.read({ types: ['orders.refunded'] })));
    await measure('refunds by glob', () => counted(client.read({ glob: '/orders/*/refunded' })));
  },

  async pages({ measure, client, node }) {
    for (const page of ['events?backwards=true&limit=50', 'namespaces?limit=50', 'namespaces/children?limit=50'])
      await measure(page, async () => ({ responseBytes: (await node.get(`/v1/streams/default/${page}`)).length }));
    const tree = '/v1/streams/default/namespaces/children?limit=50&countLimit=1000';
    await measure("the console's tree", async () => ({ responseBytes: (await node.get(tree)).length }));
    await measure('50 latest events', () => counted(client.read({ glob: '/orders/**', latest: true, limit: 50 })));
  },

  async 'new-client'({ measure, cluster, checkout, shop }) {
    const { defineEvents } = builtClient(checkout);
    const data = v.looseObject({ customer: v.number() });
    const kind = { data, tags: (event: { data: { customer: number } }) => ({ customer: event.data.customer }) };
    const events = defineEvents({ '/orders/{id}/refunded': kind, '/orders/{id}/disputed': kind });
    const add = (count: number): number => count + 1;
    const evolve = { '/orders/{id}/refunded': add, '/orders/{id}/disputed': add };
    const complaints = events.aggregate({ tags: ['customer'] }, { initial: () => 0, evolve });
    const customer = Number(shop.sampleTag.split(':')[1]);
    await measure("a new client's first command", async () => {
      const aggregate = cluster.connect().typed(events).aggregate(complaints, { customer });
      await aggregate.change(() => [events.event('/orders/{id}/disputed', { id: randomUUID() }, { customer })]);
      return undefined;
    });
  },

  async scan(trial) {
    const { measure, cluster, client, node } = trial;
    const levelUsPerRecord = await levelScanUs(join(cluster.directory, 'bare-level'));
    await scrubRound(trial);
    await untilIdle(node, 1);
    const records = Number(/^flotilla_raft_commit_index\S*stream="default"\S* (\S+)/m.exec(await node.metrics())?.[1]);
    await measure(`${SCAN_ROUNDS} reads of all events`, async () => {
      const roundsUs: number[] = [];
      while (roundsUs.length < SCAN_ROUNDS) {
        const beforeUs = node.cpuTimeUs();
        await counted(client.read());
        roundsUs.push(node.cpuTimeUs() - beforeUs);
      }
      const usPerRecord = median(roundsUs) / records;
      return { records, usPerRecord, levelUsPerRecord, timesLevel: usPerRecord / levelUsPerRecord };
    });
  },

  async projections({ measure, client }) {
    for (const [name, glob] of Object.entries({ refunds: '/orders/*/refunded', orders: '/orders/**' }))
      await measure(`a projection of ${name}`, async () => ({ events: await buildProjection(client, name, glob) }));
  },

  async erase({ measure, client, shop }) {
    for (const [which, tag] of Object.entries({ first: shop.sampleTag, second: shop.secondSampleTag }))
      await measure(`the ${which} purge of one customer`, async () => {
        const erasure = await client.erase({ tags: [tag] });
        await erasure.purged();
        return { events: erasure.events };
      });
  },

  async idle(trial) {
    const { measure, seconds, signal } = trial;
    await measure('a round of the scrub', () => scrubRound(trial));
    await measure('idle after the scrub', () => sleep(1000 * seconds, undefined, { signal }));
  },

  async restore(trial) {
    const { measure, cluster, node, seconds } = trial;
    const backup = join(cluster.directory, 'backup');
    await measure('backup', () => runCli(trial, 'backup', '-H', cluster.hosts.join(), '--all', backup));
    await node.stop('SIGKILL');
    rmSync(join(cluster.directory, 'node-1'), { recursive: true });
    // A client stays with the cluster that it first contacted, and a restore creates a new one.
    const restored = { ...trial, client: cluster.connect() };
    const beginMs = performance.now();
    await measure('restore until ready', async () => {
      await runCli(trial, 'restore', backup, '-d', cluster.directory, '-A', '1');
      return await start(trial);
    });
    await measure('commands after a restore', () => traffic(restored, sleep(1000 * seconds), beginMs));
  },

  async reindex(trial) {
    await startWithoutIndex(trial);
    await trial.measure('index build', () => indexed(trial));
  },

  async 'busy-reindex'(trial) {
    await startWithoutIndex(trial);
    await trial.measure('index build with commands', () => traffic(trial, indexed(trial), performance.now()));
  },
} satisfies Record<string, (trial: Trial) => Promise<void>>;

/** Writes a fresh copy to the disk, so that a node's fsyncs do not wait for it. */
export function flushFiles(directory: string): void {
  execFileSync('sync', ['--file-system', directory]);
}

async function start({ node, signal }: Trial): Promise<undefined> {
  signal.throwIfAborted();
  await node.restart(signal);
}

/** Waits for the round that follows a start. */
async function scrubRound({ node, signal }: Trial): Promise<Figures> {
  let before = 0;
  let bytes = 0;
  while (bytes === 0 || bytes > before) {
    await sleep(2000, undefined, { signal });
    before = bytes;
    bytes = Number(/^flotilla_scrubbed_bytes_total\S* (\S+)/m.exec(await node.metrics())?.[1] ?? 0);
  }
  return { scrubbedMiB: bytes / MIB };
}

async function startWithoutIndex(trial: Trial): Promise<void> {
  await trial.node.stop('SIGTERM');
  rmSync(indexPathOf(trial.cluster.directory), { recursive: true, force: true });
  await start(trial);
}

export async function indexed({ cluster, client, node }: Trial): Promise<undefined> {
  await untilIndexed(cluster.directory, client, () => node.metrics());
}

async function runCli({ checkout, signal }: Trial, ...args: string[]): Promise<undefined> {
  await promisify(execFile)(process.execPath, [join(checkout, 'cli/flotilla.cjs'), ...args], {
    signal,
    killSignal: 'SIGKILL',
  });
}

function command({ client, shop }: Trial): Promise<unknown> {
  const order = orderNamespace(randomInt(shop.orders));
  const aggregate = client.aggregate(order, 0, (events) => events + 1);
  return aggregate.change(() => [{ namespace: `${order}/noted` }], { idempotencyKey: randomUUID() });
}

/** Sends commands at a fixed rate until `end` settles. `firstSuccessMs` counts from `beginMs`. */
async function traffic(trial: Trial, end: Promise<unknown>, beginMs: number): Promise<Figures> {
  const latenciesMs: number[] = [];
  const calls: Promise<void>[] = [];
  let firstSuccessMs = Number.POSITIVE_INFINITY;
  const send = (): void => {
    const sentMs = performance.now();
    const succeeded = (): void => {
      latenciesMs.push(performance.now() - sentMs);
      firstSuccessMs = Math.min(firstSuccessMs, performance.now() - beginMs);
    };
    calls.push(command(trial).then(succeeded, () => undefined));
  };
  send();
  const timer = setInterval(send, 1000 / COMMANDS_PER_SECOND);
  await end.finally(() => clearInterval(timer));
  await Promise.all(calls);
  return { sent: calls.length, failed: calls.length - latenciesMs.length, p50Ms: median(latenciesMs), firstSuccessMs };
}

async function counted(items: AsyncIterable<unknown>): Promise<Figures> {
  let events = 0;
  for await (const item of items) events += Array.isArray(item) ? item.length : 1;
  return { events };
}

function diskSpaceOf(dataDir: string, { commands }: Shop): Figures {
  const replica = join(dataDir, 'node-1/groups/1');
  const figures = { segments: 0, logMiB: 0, checkpointMiB: 0, indexMiB: 0, bytesPerCommand: 0 };
  for (const name of readdirSync(replica, { recursive: true, encoding: 'utf8' })) {
    const file = statSync(join(replica, name), { throwIfNoEntry: false });
    if (!file?.isFile()) continue;
    const part = name.startsWith('index') ? 'indexMiB' : name.endsWith('checkpoint') ? 'checkpointMiB' : 'logMiB';
    figures[part] += file.size / MIB;
    figures.bytesPerCommand += file.size / commands;
    if (name.endsWith('header')) figures.segments++;
  }
  return figures;
}
