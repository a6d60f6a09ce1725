// Usage: npm run setup && node bench/scaling.mjs [--quick] [--out DIR] [log-size] [event-size] [streams]
// Measures speed and memory against log size, event size and number of streams, on three local nodes with random
// payloads. Stores the figures in DIR/scaling.json (default: docs/images) and draws them. Needs Linux.
// --quick only checks that the benchmark works, and writes to a temporary directory by default.
import { randomInt } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';
import { randomPayloads } from './payloads.mjs';
import { drawPlots, IMAGES } from './scaling-plots.mjs';
import { print } from './slices.mjs';

const { values: flags, positionals } = parseArgs({
  options: { quick: { type: 'boolean' }, out: { type: 'string' } },
  allowPositionals: true,
});

const MiB = 1024 * 1024;
const LOG_EVENTS = flags.quick ? [20_000, 40_000] : [500_000, 1_000_000, 2_000_000, 4_000_000, 8_000_000];
const EVENT_BYTES = flags.quick ? [32, 131_072] : [32, 128, 512, 2048, 16_384, 131_072];
const STREAMS = flags.quick ? [1, 3] : [1, 3, 10, 30, 100, 300];
const WRITE_MS = flags.quick ? 200 : 4000;
// Many busy streams slow down whenever the journal drains, so this must cover a whole cycle of about ten seconds.
const STREAMS_WRITE_MS = flags.quick ? WRITE_MS : 12_000;
const READ_MS = WRITE_MS / 2;
const WARM_UP_MS = WRITE_MS / 2;
const BATCH_BYTES = 60 * 1024;
const NAMESPACES = Array.from({ length: 10 }, (_, n) => `/s/a/${n}`);

function batchesOf(eventBytes, length = Math.ceil(BATCH_BYTES / eventBytes)) {
  const payload = randomPayloads(eventBytes);
  let made = 0;
  return () => Array.from({ length }, () => ({ namespace: NAMESPACES[made++ % NAMESPACES.length], data: payload() }));
}

function after(ms) {
  const endMs = performance.now() + ms;
  return () => performance.now() >= endMs;
}

/** Repeats `call`, which returns a number of events, and returns the events per second. */
async function rateOf(call, inFlight, isOver) {
  const startMs = performance.now();
  let events = 0;
  const work = async () => {
    while (!isOver()) {
      const count = await call();
      events += count;
    }
  };
  await Promise.all(Array.from({ length: inFlight }, work));
  return Math.round((1000 * events) / (performance.now() - startMs));
}

function readRate(client) {
  const isOver = after(READ_MS);
  const readFromStart = async () => {
    let count = 0;
    for await (const events of client.readBatches()) {
      count += events.length;
      if (isOver()) break;
    }
    return count;
  };
  return rateOf(readFromStart, 1, isOver);
}

function residentMiB({ pid }) {
  return Math.round(Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0) / 1024);
}

/** Returns the rows that `measure` records, each with the peak memory of any node since the previous row. */
async function withCluster(measure) {
  const cluster = await startCluster({ portBase: 7400 });
  const client = new FlotillaClient({ hosts: cluster.hosts, compression: false });
  const rows = [];
  let peakMiB = 0;
  const sampling = setInterval(() => {
    peakMiB = Math.max(peakMiB, ...cluster.children.map(residentMiB));
  }, 100);
  try {
    await measure(client, (row) => {
      rows.push({ ...row, peakMiB });
      print(rows.at(-1));
      peakMiB = 0;
    });
    return rows;
  } finally {
    clearInterval(sampling);
    await client.close();
    await cluster.stop();
  }
}

async function byLogSize(client, record) {
  const batch = batchesOf(128);
  const ids = [];
  let stored = 0;
  const append = async () => {
    const { count, lastId } = await client.append(batch());
    ids.push(lastId);
    stored += count;
    return count;
  };
  const get = () => client.get(ids[randomInt(ids.length)]).then(() => 1);
  await rateOf(append, 8, () => stored >= LOG_EVENTS[0] / 2);
  await rateOf(get, 64, after(WARM_UP_MS));
  for (const events of LOG_EVENTS) {
    const appended = await rateOf(append, 8, () => stored >= events);
    record({ events, appended, read: await readRate(client), gets: await rateOf(get, 64, after(READ_MS)) });
  }
}

async function atEventSize(bytes, client, record) {
  const batch = batchesOf(bytes);
  const append = async () => (await client.append(batch())).count;
  await rateOf(append, 8, after(WARM_UP_MS));
  const appended = await rateOf(append, 8, after(WRITE_MS));
  const read = await readRate(client);
  const inMiB = (events) => Number(((events * bytes) / MiB).toFixed(1));
  record({ bytes, appended, read, appendedMiB: inMiB(appended), readMiB: inMiB(read) });
}

async function byEventSize() {
  const rows = [];
  for (const bytes of EVENT_BYTES)
    rows.push(...(await withCluster((client, record) => atEventSize(bytes, client, record))));
  return rows;
}

async function byStreams(root, record) {
  const clients = [];
  const [single, batch] = [batchesOf(128, 1), batchesOf(128)];
  let calls = 0;
  const roundRobin = async (events, inFlight) => {
    const append = async () => (await clients[calls++ % clients.length].append(events())).count;
    await rateOf(append, inFlight, after(WARM_UP_MS));
    return await rateOf(append, inFlight, after(STREAMS_WRITE_MS));
  };
  try {
    for (const streams of STREAMS) {
      while (clients.length < streams) {
        const names = Array.from(
          { length: Math.min(20, streams - clients.length) },
          (_, n) => `s${clients.length + n}`,
        );
        await Promise.all(names.map((name) => root.createStream(name)));
        clients.push(...names.map((name) => root.forStream(name)));
        await Promise.all(clients.slice(-names.length).map((client) => client.append(single())));
      }
      record({ streams, single: await roundRobin(single, 2000), batched: await roundRobin(batch, 32) });
    }
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}

const SWEEPS = {
  'log-size': () => withCluster(byLogSize),
  'event-size': byEventSize,
  streams: () => withCluster(byStreams),
};

const unknown = positionals.find((name) => !Object.hasOwn(SWEEPS, name));
if (unknown !== undefined) throw new Error(`unknown benchmark "${unknown}"; use ${Object.keys(SWEEPS).join(', ')}`);
const directory = flags.out ?? (flags.quick ? join(tmpdir(), 'flotilla-scaling') : IMAGES);
const file = join(directory, 'scaling.json');
const figures = existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {};
const machine = `${availableParallelism()} cores of ${cpus()[0].model}, Node.js ${process.versions.node}`;
mkdirSync(directory, { recursive: true });
for (const name of positionals.length > 0 ? positionals : Object.keys(SWEEPS)) {
  figures[name] = { machine, rows: await SWEEPS[name]() };
  writeFileSync(file, `${JSON.stringify(figures, undefined, 2)}\n`);
}
await drawPlots(directory);
