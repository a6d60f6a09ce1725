/**
 * Each round runs a plain read of a backlog on three replicas, and then consumer groups on the same events. Finally, a
 * tail and eight consumers follow a producer that appends at full speed. The last rows are the median ratios.
 *
 * Warm-up rounds are printed but not counted. V8 needs about ten thousand log entries to optimize the hot code.
 */
import assert from 'node:assert/strict';
import type { FlotillaClient } from '../src/client/index.ts';
import { BACKLOG_BATCH_EVENTS, drainBacklog, fillBacklog } from './harness/backlog.ts';
import { startCluster } from './harness/cluster.ts';
import { median, print } from './harness/figures.ts';
import { count, defineBenchmark, type Settings } from './harness/options.ts';
import { REPEATED } from './harness/payloads.ts';

const OPTIONS = {
  events: count('events in the backlog', 200_000, BACKLOG_BATCH_EVENTS),
  rounds: count('rounds that are counted', 3),
  warmUpRounds: count('rounds before those', 10),
};

export const benchmark = defineBenchmark('Consumer groups against plain reads', OPTIONS, run);

async function run({ events, rounds, warmUpRounds, ...target }: Settings<typeof OPTIONS>): Promise<void> {
  await using cluster = await startCluster(target);
  const client = cluster.connect();
  const measure = async (label: string, consume: () => Promise<number>): Promise<number> => {
    const nodesUs = cluster.cpuTimeUs();
    const clientUsage = process.cpuUsage();
    const startMs = performance.now();
    const seen = await consume();
    const eventsPerSecond = (1000 * seen) / (performance.now() - startMs);
    assert.ok(seen >= events, `${label}: received ${seen} of ${events} events`);
    const { user, system } = process.cpuUsage(clientUsage);
    const nodesUsPerEvent = (cluster.cpuTimeUs() - nodesUs) / seen;
    print({ consume: label, eventsPerSecond, nodesUsPerEvent, clientUsPerEvent: (user + system) / seen });
    return eventsPerSecond;
  };
  const measureGroup = (round: number, consumers: number, order: 'namespace' | 'none'): Promise<number> =>
    measure(`group of ${consumers}, order ${order}`, () =>
      drainBacklog(client.group(`g${round}-${consumers}-${order}`, { glob: '/**/*', order }), consumers, events),
    );
  const ratios = new Map<string, number[]>();
  const record = (name: string, ratio: number) => ratios.set(name, [...(ratios.get(name) ?? []), ratio]);

  await fillBacklog(client, events);
  for (let round = 1; round <= warmUpRounds + rounds; round++) {
    const plain = await measure('plain read', () => readPlainly(client));
    const one = await measureGroup(round, 1, 'namespace');
    await measureGroup(round, 1, 'none');
    const eight = await measureGroup(round, 8, 'namespace');
    if (round <= warmUpRounds) continue;
    record('one consumer / plain read', one / plain);
    record('eight consumers / plain read', eight / plain);
  }
  for (let round = 1; round <= rounds; round++) {
    const eight = await measure('tail with 8 consumers', () => tailAsGroup(client, `t${round}`, events));
    const plain = await measure('tail', () => tailPlainly(client, events));
    record('eight consumers / tail, with a live producer', eight / plain);
  }
  for (const [ratio, values] of ratios) print({ ratio, median: median(values) });
}

async function readPlainly(client: FlotillaClient): Promise<number> {
  let seen = 0;
  for await (const event of client.read({ consistency: 'confirmed' }))
    if (event.data.length === REPEATED.length) seen++;
  return seen;
}

async function tailPlainly(client: FlotillaClient, events: number): Promise<number> {
  const startAfter = (await client.stream()).lastId ?? undefined;
  const filled = fillBacklog(client, events);
  let seen = 0;
  for await (const event of client.tail({ startAfter }))
    if (event.data.length === REPEATED.length && ++seen === events) break;
  await filled;
  return seen;
}

async function tailAsGroup(client: FlotillaClient, name: string, events: number): Promise<number> {
  const group = client.group(name, { start: 'end', order: 'namespace' });
  await group.create();
  const [seen] = await Promise.all([drainBacklog(group, 8, events), fillBacklog(client, events)]);
  return seen;
}
