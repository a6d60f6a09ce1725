/**
 * Erases 20 scattered events and then a tenth of all events, while commands run on that stream and on a smaller one
 * without erasures. Prints one JSON line per erasure, with the time to hide and to purge, the peak memory of the nodes,
 * and for each stream its rate of commands before the erasure and the share of it during and after the purge. Fails if
 * an erased event is readable or another event is missing.
 */
import assert from 'node:assert/strict';
import { randomBytes, randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient } from '../src/client/index.ts';
import { type Cluster, startCluster } from './harness/cluster.ts';
import { print } from './harness/figures.ts';
import type { Pair } from './harness/load.ts';
import { count, defineBenchmark, type Settings, seconds } from './harness/options.ts';

const OPTIONS = {
  events: count('events in the stream', 1_000_000),
  seconds: seconds('the duration of the commands before and after an erasure', 10),
  inFlight: count('commands in flight', 64),
  nodes: count('nodes in the cluster', 3),
};

interface Stream {
  readonly client: FlotillaClient;
  readonly aggregates: number;
  readonly inFlight: number;
  /** The number of events that must be readable. */
  events: number;
}

const BATCH = 500;
const EVENTS_PER_AGGREGATE = 20;

export const benchmark = defineBenchmark('Erasures beside commands', OPTIONS, run);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  const streamOf = (client: FlotillaClient, share: number): Stream => {
    const aggregates = 10 * Math.ceil((share * settings.events) / EVENTS_PER_AGGREGATE / 10);
    const inFlight = Math.ceil(share * settings.inFlight);
    return { client, aggregates, inFlight, events: aggregates * EVENTS_PER_AGGREGATE };
  };
  await using cluster = await startCluster(settings);
  const client = cluster.connect();
  await client.createStream('other');
  await using other = client.forStream('other');
  const streams = [streamOf(client, 1), streamOf(other, 0.1)] as const;
  for (const stream of streams) await fill(stream);
  const durationMs = 1000 * settings.seconds;
  // The warm-up also lets the index finish the merges that follow the fill.
  await ratesOf(streams, sleep(4 * durationMs));
  await measure(cluster, streams, durationMs, { glob: '/customers/0' });
  await measure(cluster, streams, durationMs, { tags: ['tenth'] });
  for (const stream of streams) {
    let events = 0;
    for await (const _ of stream.client.read()) events++;
    assert.equal(events, stream.events, 'the number of events that were not erased');
  }
}

/** Each aggregate's events are spread evenly over the log, and so are the tagged ones. */
async function fill({ client, aggregates }: Stream): Promise<void> {
  const total = aggregates * EVENTS_PER_AGGREGATE;
  for (let first = 0; first < total; first += BATCH) {
    const events = Array.from({ length: Math.min(BATCH, total - first) }, (_, at) => ({
      namespace: `/customers/${(first + at) % aggregates}`,
      tags: (first + at) % 10 === 5 ? ['tenth'] : [],
      data: { note: randomBytes(50).toString('hex') },
    }));
    await client.append(events);
  }
}

/** Runs commands on aggregates that are never erased, until `finished` resolves. Returns their rate. */
async function commandsPerSecond(stream: Stream, finished: Promise<unknown>): Promise<number> {
  const { client, aggregates, inFlight } = stream;
  let completed = 0;
  let isFinished = false;
  const startMs = performance.now();
  const work = async () => {
    for (; !isFinished; completed++, stream.events++) {
      const namespace = `/customers/${5 * randomInt(aggregates / 5) + randomInt(1, 5)}`;
      await client.aggregate(namespace, 0, (sum) => sum + 1).change(() => [{ namespace, data: { note: 'changed' } }]);
    }
  };
  const rate = finished
    .then(() => (1000 * completed) / (performance.now() - startMs))
    .finally(() => {
      isFinished = true;
    });
  return (await Promise.all([rate, ...Array.from({ length: inFlight }, work)]))[0];
}

function ratesOf([erased, other]: Pair<Stream>, finished: Promise<unknown>): Promise<Pair<number>> {
  return Promise.all([commandsPerSecond(erased, finished), commandsPerSecond(other, finished)]);
}

async function measure(
  cluster: Cluster,
  streams: Pair<Stream>,
  durationMs: number,
  selector: { glob: string } | { tags: string[] },
): Promise<void> {
  const [{ client }] = streams;
  const before = await ratesOf(streams, sleep(durationMs));
  const peakMiBBefore = cluster.nodes.map((node) => node.peakMiB());
  const startMs = performance.now();
  const erasing = client.erase(selector).then(async (erasure) => {
    const hiddenMs = performance.now() - startMs;
    await erasure.purged();
    return { events: erasure.events, hiddenMs, purgedMs: performance.now() - startMs };
  });
  const [result, during] = await Promise.all([erasing, ratesOf(streams, erasing)]);
  const peakMiB = cluster.nodes.map((node) => node.peakMiB());
  const after = await ratesOf(streams, sleep(durationMs));
  for await (const { id } of client.read(selector)) assert.fail(`event ${id} was not erased`);
  streams[0].events -= result.events;
  const ratesAt = (at: 0 | 1) => ({
    perSecondBefore: before[at],
    ratioDuring: during[at] / before[at],
    ratioAfter: after[at] / before[at],
  });
  print({ ...result, peakMiBBefore, peakMiB, commands: ratesAt(0), otherStream: ratesAt(1) });
}
