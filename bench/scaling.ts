/** Measures speed and memory against log size, event size and number of streams, with random payloads. */
import { randomInt } from 'node:crypto';
import type { EventInput, FlotillaClient } from '../src/client/index.ts';
import { startCluster } from './harness/cluster.ts';
import { print, rounded } from './harness/figures.ts';
import { afterSeconds, type IsOver, repeat, times } from './harness/load.ts';
import { choices, counts, defineBenchmark, path, type Settings, seconds } from './harness/options.ts';
import { cycle, plainEvents, randomPayloads } from './harness/payloads.ts';
import { type Row, type Sweep, saveSweep } from './scaling-plots.ts';

const OPTIONS = {
  sweeps: choices('what to vary', ['log-size', 'event-size', 'streams']),
  events: counts('log sizes', [500_000, 1_000_000, 2_000_000, 4_000_000, 8_000_000]),
  bytes: counts('event sizes', [32, 128, 512, 2048, 16_384, 131_072]),
  streams: counts('numbers of streams', [1, 3, 10, 30, 100, 300]),
  seconds: seconds('the duration of appends; reads and warm-ups take half as long', 4),
  out: path('a directory for the plots and scaling.json'),
};
type Sizes = Settings<typeof OPTIONS>;

const MIB = 1024 * 1024;
const BATCH_BYTES = 60 * 1024;
/** Many busy streams slow down whenever the journal drains, so appends must cover a cycle of about ten seconds. */
const STREAMS_DURATION_FACTOR = 3;

const SWEEPS: Readonly<Record<Sweep, (sizes: Sizes) => Promise<Row[]>>> = {
  'log-size': (sizes) => withCluster(sizes, byLogSize),
  'event-size': byEventSize,
  streams: (sizes) => withCluster(sizes, byStreams),
};

export const benchmark = defineBenchmark('Speed and memory by log size, event size and streams', OPTIONS, run);

async function run(sizes: Sizes): Promise<void> {
  for (const sweep of sizes.sweeps) {
    const rows = await SWEEPS[sweep](sizes);
    if (sizes.out !== undefined) await saveSweep(sizes.out, sweep, rows);
  }
}

const ascending = (values: readonly number[]): number[] => [...new Set(values)].sort((one, other) => one - other);

function batchesOf(eventBytes: number, length = Math.ceil(BATCH_BYTES / eventBytes)): () => EventInput[] {
  const event = plainEvents(randomPayloads(eventBytes));
  return () => Array.from({ length }, event);
}

/** Repeats `call`, which returns a number of events, and returns the events per second. */
async function rateOf(call: () => Promise<{ count: number }>, inFlight: number, isOver: IsOver): Promise<number> {
  let events = 0;
  const counted = async (): Promise<void> => {
    const { count } = await call();
    events += count;
  };
  const { completed, perSecond } = await repeat(counted, inFlight, isOver);
  return rounded((perSecond * events) / completed);
}

function readRate(client: FlotillaClient, sizes: Sizes): Promise<number> {
  const endMs = performance.now() + (1000 * sizes.seconds) / 2;
  const isOver = (): boolean => performance.now() >= endMs;
  const readFromStart = async () => {
    let count = 0;
    for await (const events of client.readBatches()) {
      count += events.length;
      if (isOver()) break;
    }
    return { count };
  };
  return rateOf(readFromStart, 1, (_elapsedMs, completed) => completed > 0 && isOver());
}

/** Returns the rows of `measure`, each with the peak memory of any node since the previous row. */
async function withCluster(
  sizes: Sizes,
  measure: (client: FlotillaClient, sizes: Sizes) => AsyncIterable<Row>,
): Promise<Row[]> {
  await using cluster = await startCluster(sizes);
  const rows: Row[] = [];
  let peakMiB = 0;
  const sample = (): void => {
    peakMiB = Math.max(peakMiB, ...cluster.nodes.map((node) => node.residentMiB()));
  };
  const sampling = setInterval(sample, 100);
  try {
    for await (const figures of measure(cluster.connect({ compression: false }), sizes)) {
      sample();
      const row = { ...figures, peakMiB };
      rows.push(row);
      print(row);
      peakMiB = 0;
    }
    return rows;
  } finally {
    clearInterval(sampling);
  }
}

async function* byLogSize(client: FlotillaClient, sizes: Sizes): AsyncIterable<Row> {
  const batch = batchesOf(128);
  const ids: string[] = [];
  let stored = 0;
  const append = async () => {
    const receipt = await client.append(batch());
    ids.push(receipt.lastId);
    stored += receipt.count;
    return receipt;
  };
  const get = () => client.get(ids[randomInt(ids.length)] as string);
  const getRate = async () => rounded((await repeat(get, 64, afterSeconds(sizes.seconds / 2))).perSecond);
  await repeat(append, 8, () => stored >= Math.min(...sizes.events) / 2);
  await getRate();
  for (const events of ascending(sizes.events)) {
    const appended = await rateOf(append, 8, () => stored >= events);
    yield { events, appended, read: await readRate(client, sizes), gets: await getRate() };
  }
}

async function byEventSize(sizes: Sizes): Promise<Row[]> {
  const rows: Row[] = [];
  for (const bytes of sizes.bytes)
    rows.push(...(await withCluster(sizes, (client) => atEventSize(client, sizes, bytes))));
  return rows;
}

async function* atEventSize(client: FlotillaClient, sizes: Sizes, bytes: number): AsyncIterable<Row> {
  const batch = batchesOf(bytes);
  const append = () => client.append(batch());
  await rateOf(append, 8, afterSeconds(sizes.seconds / 2));
  const appended = await rateOf(append, 8, afterSeconds(sizes.seconds));
  const read = await readRate(client, sizes);
  const inMiB = (events: number): number => rounded((events * bytes) / MIB);
  yield { bytes, appended, read, appendedMiB: inMiB(appended), readMiB: inMiB(read) };
}

async function* byStreams(root: FlotillaClient, sizes: Sizes): AsyncIterable<Row> {
  const clients: FlotillaClient[] = [];
  const nextClient = cycle(clients);
  const single = batchesOf(128, 1);
  const batch = batchesOf(128);
  const roundRobin = async (events: () => EventInput[], inFlight: number): Promise<number> => {
    const append = () => nextClient().append(events());
    await rateOf(append, inFlight, afterSeconds(sizes.seconds / 2));
    return await rateOf(append, inFlight, afterSeconds(STREAMS_DURATION_FACTOR * sizes.seconds));
  };
  try {
    for (const streams of ascending(sizes.streams)) {
      while (clients.length < streams) {
        const names = times(Math.min(20, streams - clients.length), (at) => `s${clients.length + at}`);
        await Promise.all(names.map((name) => root.createStream(name)));
        clients.push(...names.map((name) => root.forStream(name)));
        await Promise.all(clients.slice(-names.length).map((client) => client.append(single())));
      }
      yield { streams, single: await roundRobin(single, 2000), batched: await roundRobin(batch, 32) };
    }
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}
