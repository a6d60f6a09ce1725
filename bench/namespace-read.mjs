// Usage: npm run setup && node bench/namespace-read.mjs [EVENTS]
// Fills one node with EVENTS events (default: 10 million) of 128 bytes in 100 namespaces. There are two layouts: one
// namespace per batch, and all namespaces in each batch. It then alternates between reading the whole stream and one
// namespace, with decoding in the client. The first round is printed separately, because it reads cold data. Prints
// JSON lines, in which `ratio` compares the median times and `cpuRatio` the CPU time of node and client.
import { readFileSync } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { FlotillaClient } from '../dist/src/client/index.js';
import { processorTimeUs, startCluster } from './cluster.mjs';
import { print } from './slices.mjs';

const EVENTS = Number(process.argv[2] ?? process.env.BENCH_EVENTS ?? 10_000_000);
const PORT = Number(process.env.BENCH_PORT ?? 7500);
const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 5);
const NAMESPACES = Array.from({ length: 100 }, (_, n) => `/sensors/${String(n).padStart(2, '0')}/readings`);
const BATCH_EVENTS = 480;
const payload = Buffer.alloc(128, 65);

const round = (number, digits = 3) => Number(number.toFixed(digits));
const medianOf = (rows, name) => rows.map((row) => row[name]).sort((a, b) => a - b)[Math.floor(rows.length / 2)];

/** How the events of the nth batch are distributed over the namespaces. */
const SHAPES = {
  'one namespace a batch': (batch) => () => NAMESPACES[batch % NAMESPACES.length],
  'all namespaces in each batch': (batch) => (position) =>
    NAMESPACES[(batch * BATCH_EVENTS + position) % NAMESPACES.length],
};

async function produce(client, namespaceOf) {
  const start = performance.now();
  const batches = Math.ceil(EVENTS / BATCH_EVENTS);
  let next = 0;
  await Promise.all(
    Array.from({ length: 16 }, async () => {
      while (next < batches) {
        const namespace = namespaceOf(next++);
        await client.append(
          Array.from({ length: BATCH_EVENTS }, (_, position) => ({ namespace: namespace(position), data: payload })),
        );
      }
    }),
  );
  const seconds = (performance.now() - start) / 1000;
  return { events: batches * BATCH_EVENTS, producedPerSecond: Math.round((batches * BATCH_EVENTS) / seconds) };
}

async function indexBytes(directory) {
  const path = join(directory, 'node-1', 'groups', '1', 'index');
  let bytes = 0;
  // A concurrent merge may delete a file.
  for (const name of await readdir(path)) bytes += (await stat(join(path, name)).catch(() => ({ size: 0 }))).size;
  return bytes;
}

/** Returns the CPU seconds used by the node and this process, which depend little on the machine's load. */
function cpuSeconds(child) {
  const { user, system } = process.cpuUsage();
  return (processorTimeUs([child]) + user + system) / 1e6;
}

async function timeRead(client, child, glob) {
  const start = performance.now();
  const cpuStart = cpuSeconds(child);
  let events = 0;
  for await (const batch of client.readBatches({ consistency: 'confirmed', ...(glob === undefined ? {} : { glob }) }))
    events += batch.length;
  return { seconds: (performance.now() - start) / 1000, cpuSeconds: cpuSeconds(child) - cpuStart, events };
}

async function measure(client, child, label, total) {
  const all = [];
  const one = [];
  for (let at = 0; at < ROUNDS; at++) {
    // Read the namespace first, so that its first round runs with cold caches.
    const glob = NAMESPACES[(7 + 13 * at) % NAMESPACES.length];
    const part = await timeRead(client, child, glob);
    const whole = await timeRead(client, child);
    if (whole.events !== total) throw new Error(`received ${whole.events} of ${total} events`);
    if (Math.abs(part.events - total / NAMESPACES.length) > BATCH_EVENTS)
      throw new Error(`unexpected event count for ${glob}: ${part.events}`);
    if (at === 0) print({ label, firstRead: true, allSeconds: round(whole.seconds), oneSeconds: round(part.seconds) });
    all.push(whole);
    one.push(part);
  }
  const allSeconds = medianOf(all, 'seconds');
  const oneSeconds = medianOf(one, 'seconds');
  print({
    label,
    allSeconds: round(allSeconds),
    allPerSecond: Math.round(total / allSeconds),
    oneSeconds: round(oneSeconds),
    ratio: round(allSeconds / oneSeconds, 1),
    cpuRatio: round(medianOf(all, 'cpuSeconds') / medianOf(one, 'cpuSeconds'), 1),
    load: round(loadavg()[0], 1),
  });
}

function residentMiB(child) {
  const status = readFileSync(`/proc/${child.pid}/status`, 'utf8');
  return Math.round(Number(/VmHWM:\s+(\d+)/.exec(status)?.[1]) / 1024);
}

for (const [label, namespaceOf] of Object.entries(SHAPES)) {
  if (process.env.BENCH_SHAPE !== undefined && !label.startsWith(process.env.BENCH_SHAPE)) continue;
  const cluster = await startCluster({ portBase: PORT, size: 1 });
  const { directory, hosts } = cluster;
  let [child] = cluster.children;
  try {
    const client = new FlotillaClient({ hosts });
    const { events, producedPerSecond } = await produce(client, namespaceOf);
    print({ label, events, producedPerSecond, peakResidentMiB: residentMiB(child) });
    print({
      label,
      indexMiB: Math.round((await indexBytes(directory)) / 2 ** 20),
      peakResidentMiB: residentMiB(child),
    });
    await client.close();
    await cluster.kill(0, 'SIGTERM');
    cluster.restart(0);
    await cluster.ready(0);
    [child] = cluster.children;
    const again = new FlotillaClient({ hosts });
    await measure(again, child, `${label}, restarted`, events);
    print({ label, peakResidentMiB: residentMiB(child) });
    await again.close();
  } finally {
    await cluster.stop();
  }
}
