/**
 * Erases customers one by one within one purge window, on a single node. Prints the stream's size on disk, its growth,
 * and the bytes that the node writes from the first erasure until it is idle after the purge.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Erasure, FlotillaClient } from '../src/client/index.ts';
import { type Cluster, startCluster } from './harness/cluster.ts';
import { print, sum } from './harness/figures.ts';
import { times } from './harness/load.ts';
import { count, defineBenchmark, type Settings, seconds } from './harness/options.ts';

const OPTIONS = {
  customers: count('customers, with ten events each', 10_000),
  erasures: count('customers to erase', 1000),
  window: seconds("the node's --purge-delay, which must cover all erasures", 60),
  idle: seconds('the time without writes after which the node counts as idle', 5),
};

const EVENTS_PER_CUSTOMER = 10;
const BATCH = 100;
const MiB = 1024 * 1024;

export const benchmark = defineBenchmark('Disk writes of many erasures that share a purge', OPTIONS, run);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  const { customers, erasures, window, idle } = settings;
  await using cluster = await startCluster({
    ...settings,
    nodes: 1,
    serverArguments: ['--purge-delay', `${1000 * window}ms`],
  });
  const client = cluster.connect();
  await fill(client, customers);
  const before = await whenIdle(cluster, idle);
  let last: Erasure | undefined;
  for (let at = 0; at < erasures; at++)
    last = await client.erase({ tags: [`customer:${Math.floor((at * customers) / erasures)}`] });
  await last?.purged();
  const after = await whenIdle(cluster, idle);
  let events = 0;
  for await (const _ of client.read()) events++;
  assert.equal(events, (customers - erasures) * EVENTS_PER_CUSTOMER, 'the number of events that were not erased');
  const writtenMiB = after.writtenMiB - before.writtenMiB;
  const { streamMiB } = before;
  print({ erasures, streamMiB, writtenMiB, ratio: writtenMiB / streamMiB, growthMiB: after.streamMiB - streamMiB });
}

/** Each customer's events are spread evenly over the log. */
async function fill(client: FlotillaClient, customers: number): Promise<void> {
  const total = customers * EVENTS_PER_CUSTOMER;
  for (let first = 0; first < total; first += BATCH)
    await client.append(
      times(Math.min(BATCH, total - first), (at) => ({
        namespace: `/customers/${(first + at) % customers}`,
        tags: [`customer:${(first + at) % customers}`],
        data: { note: randomBytes(220).toString('base64') },
      })),
    );
}

async function whenIdle({ nodes, directory }: Cluster, idleSeconds: number) {
  const written = (): number => sum(nodes.map((node) => node.writtenBytes()));
  for (let earlier = -MiB; written() - earlier >= MiB / 4; await sleep(1000 * idleSeconds)) earlier = written();
  const replica = join(directory, 'node-1', 'groups', '1');
  const names = readdirSync(replica, { recursive: true, encoding: 'utf8' });
  const bytes = sum(names.map((name) => statSync(join(replica, name), { throwIfNoEntry: false })?.size ?? 0));
  return { writtenMiB: written() / MiB, streamMiB: bytes / MiB };
}
