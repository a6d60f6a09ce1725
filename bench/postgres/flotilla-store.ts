import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Event, FlotillaClient } from '../../src/client/index.ts';
import { builtClient } from '../harness/built-client.ts';
import { type ClusterOptions, startCluster } from '../harness/cluster.ts';
import { type Deposit, deposit, randomText, type Session, type Store } from './store.ts';

const CACHE_BYTES = 32 * 1024 * 1024;

/** The ids of one batch of the initial data. */
interface Filled {
  readonly firstCounter: number;
  readonly actor: number;
}

export async function startFlotilla(options: ClusterOptions, batchEvents: number): Promise<Store> {
  const built = builtClient(options.checkout);
  const cluster = await startCluster(options);
  const clients: FlotillaClient[] = [];
  const filled: Filled[] = [];
  const closeClients = () => Promise.all(clients.splice(0).map((client) => client.close()));
  return {
    version: `Flotilla ${JSON.parse(readFileSync(join(options.checkout, 'package.json'), 'utf8')).version}`,
    connect({ caches }) {
      const cache = caches ? { aggregateCacheBytes: CACHE_BYTES } : {};
      const client = new built.FlotillaClient({ hosts: cluster.hosts, ...cache });
      clients.push(client);
      return sessionOf(client, filled, batchEvents);
    },
    optimize: async () => undefined,
    settle: () => untilMerged(cluster.directory),
    bytesPerReplica: async () => bytesIn(join(cluster.directory, 'node-1')),
    peakMiB: () => Math.max(...cluster.nodes.map((node) => node.peakMiB())),
    async restart(whileStopped) {
      await closeClients();
      await Promise.all(cluster.nodes.map((node) => node.stop('SIGTERM')));
      whileStopped?.(cluster.directory);
      const startMs = performance.now();
      await Promise.all(cluster.nodes.map((node) => node.restart()));
      return performance.now() - startMs;
    },
    async [Symbol.asyncDispose]() {
      await closeClients();
      await cluster[Symbol.asyncDispose]();
    },
  };
}

function sessionOf(client: FlotillaClient, filled: Filled[], batchEvents: number): Session {
  const amountOf = (event: Event): number => (event.json() as Deposit).amount;
  const add = (balance: number, event: Event): number => balance + amountOf(event);
  const tagged = (tags: readonly string[]) => client.aggregate({ anyOf: tags.map((tag) => ({ tags: [tag] })) }, 0, add);
  return {
    async append(rows) {
      const events = rows.map(({ aggregate, tags }) => ({
        namespace: `${aggregate}/deposited`,
        tags,
        data: deposit(),
      }));
      const { counter, actor } = (await client.append(events)).eventId;
      filled.push({ firstCounter: counter, actor });
    },
    async get(position) {
      const { firstCounter = 0, actor = 0 } = filled[Math.floor(position / batchEvents)] ?? {};
      return amountOf(await client.get(`${firstCounter + (position % batchEvents)}.${actor}`));
    },
    load: (aggregate) => client.aggregate(aggregate, 0, add).read(),
    async command(aggregate, tags) {
      await client
        .aggregate(aggregate, 0, add)
        .change(() => [{ namespace: `${aggregate}/deposited`, tags, data: deposit() }]);
    },
    async claim(name) {
      await client.append([{ namespace: name, data: deposit() }], { expectNone: name });
    },
    loadByTag: (tag) => tagged([tag]).read(),
    async commandByTags(tags) {
      await tagged(tags).change(() => [{ namespace: `/transfers/${randomText(12)}`, tags, data: deposit() }]);
    },
  };
}

/** Waits until no node has been writing an index run for three seconds. */
async function untilMerged(directory: string): Promise<void> {
  const isMerging = (node: number): boolean => {
    const index = join(directory, `node-${node}/groups/1/index`);
    // A small index is still in memory.
    return existsSync(index) && readdirSync(index).some((name) => name.endsWith('.tmp'));
  };
  for (let idleChecks = 0; idleChecks < 12; idleChecks = [1, 2, 3].some(isMerging) ? 0 : idleChecks + 1)
    await sleep(250);
}

function bytesIn(directory: string): number {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' });
  // A running node may delete a file at any time.
  return names.reduce(
    (sum, name) => sum + 512 * (statSync(join(directory, name), { throwIfNoEntry: false })?.blocks ?? 0),
    0,
  );
}
