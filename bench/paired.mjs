// Usage: node bench/paired.mjs OTHER_CHECKOUT [PAIRS] [LOAD …]
// Compares this checkout with another one. Both must be built. It runs a cluster of each and alternates short time
// slices of the same load, so that changes in the machine's speed affect both. The idle cluster is paused with SIGSTOP,
// so that each pays for its own background work. Two clusters of the same code can differ by a sixth or more for their
// whole lifetime, so each load is measured on several pairs of new clusters.
//
// Prints one JSON line per load, with the quartiles over the pairs of two ratios (this checkout / the other): the event
// rate, and the nodes' CPU time per event, for which a value above 1 is worse.
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { processorTimeUs } from './cluster.mjs';

const [otherCheckout, pairs = '8', ...wanted] = process.argv.slice(2);
if (otherCheckout === undefined) {
  console.error('usage: node bench/paired.mjs OTHER_CHECKOUT [PAIRS] [LOAD …]');
  process.exit(2);
}

const payload = Buffer.alloc(128, 65);
const SLICE_MS = 1000;
const ROUNDS = 8;
const BATCH_EVENTS = 480;
/** The number of log entries after which V8 has optimized a node's hot code. */
const WARM_UP_ENTRIES = 6000;
const WARM_UP_SLICE = 500;

const LOADS = [
  { load: 'one in flight', concurrency: 1, batch: 1 },
  { load: '16 in flight', concurrency: 16, batch: 1 },
  { load: '2,000 in flight', concurrency: 2000, batch: 1 },
  { load: 'batches of 64 KiB', concurrency: 8, batch: BATCH_EVENTS },
];

async function startSide(checkout, portBase) {
  const load = (path) => import(pathToFileURL(resolve(checkout, path)).href);
  const { startCluster } = await load('bench/cluster.mjs');
  const { FlotillaClient } = await load('dist/src/client/index.js');
  const cluster = await startCluster({ portBase, serverArguments: ['--election-timeout', '10s'] });
  return { cluster, client: new FlotillaClient({ hosts: cluster.hosts }), produced: 0 };
}

const event = (number) => ({ namespace: `/s/a/${number % 10}`, data: payload });

async function produce(side, { concurrency, batch }, isOver) {
  const startMs = performance.now();
  let events = 0;
  await Promise.all(
    Array.from({ length: concurrency }, async () => {
      while (!isOver(performance.now() - startMs, events)) {
        if (batch === 1) await side.client.produce(event(side.produced++));
        else await side.client.append(Array.from({ length: batch }, () => event(side.produced++)));
        events += batch;
      }
    }),
  );
  return events;
}

const CONSUMED_EVENTS = 1000 * BATCH_EVENTS;

/**
 * Writes identical batches to both clusters, because the batching of earlier loads depends on their speed. It writes
 * twice as many as will be read, so that they come from the disk, as nearly all do in bench/throughput.mjs.
 */
async function fill(side) {
  const batch = () => side.client.append(Array.from({ length: BATCH_EVENTS }, () => event(side.produced++)));
  side.consumeAfter = (await batch()).lastId;
  for (let left = 2 * CONSUMED_EVENTS; left > 0; left -= 8 * BATCH_EVENTS)
    await Promise.all(Array.from({ length: 8 }, batch));
}

async function consume(side) {
  let events = 0;
  for await (const batch of side.client.readBatches({ startAfter: side.consumeAfter, limit: CONSUMED_EVENTS }))
    events += batch.length;
  return events;
}

function runAlone(sides, which) {
  for (const [at, { cluster }] of sides.entries())
    for (const child of cluster.children) child.kill(at === which ? 'SIGCONT' : 'SIGSTOP');
}

async function warmUp(sides) {
  for (let entries = 0; entries < WARM_UP_ENTRIES; entries += WARM_UP_SLICE) {
    for (const [which, side] of sides.entries()) {
      runAlone(sides, which);
      await produce(side, { concurrency: 1, batch: 1 }, (_elapsedMs, events) => events >= WARM_UP_SLICE);
    }
  }
}

/**
 * Alternates time slices of one load between both clusters. Returns each one's event rate and CPU microseconds per
 * event.
 */
async function measurePair(sides, run) {
  const totals = sides.map(() => ({ events: 0, elapsedMs: 0, costUs: 0 }));
  for (let round = 0; round < ROUNDS; round++) {
    // Swap the order in every round.
    for (const which of round % 2 === 0 ? [0, 1] : [1, 0]) {
      runAlone(sides, which);
      const costBeforeUs = processorTimeUs(sides[which].cluster.children);
      const startMs = performance.now();
      totals[which].events += await run(sides[which]);
      totals[which].elapsedMs += performance.now() - startMs;
      totals[which].costUs += processorTimeUs(sides[which].cluster.children) - costBeforeUs;
    }
  }
  return totals.map(({ events, elapsedMs, costUs }) => ({
    rate: (events / elapsedMs) * 1000,
    costUs: costUs / events,
  }));
}

/** Starts a cluster of each checkout, this one first if `isFirst` is set, and returns the figures for each load. */
async function withNewClusters(loads, isFirst) {
  const sides = [];
  try {
    for (const which of isFirst ? [0, 1] : [1, 0])
      sides[which] = await startSide([resolve(import.meta.dirname, '..'), otherCheckout][which], 7200 + 100 * which);
    await warmUp(sides);
    const figures = [];
    for (const { prepare, run } of loads) {
      for (const [which, side] of sides.entries()) {
        runAlone(sides, which);
        await prepare?.(side);
      }
      figures.push(await measurePair(sides, run));
    }
    return figures;
  } finally {
    for (const { client, cluster } of sides.filter(Boolean)) {
      for (const child of cluster.children) child.kill('SIGCONT');
      await client.close();
      await cluster.stop();
    }
  }
}

function quartiles(values) {
  const sorted = values.toSorted((a, b) => a - b);
  return [0.25, 0.5, 0.75].map((at) => Number(sorted[Math.floor(sorted.length * at)].toFixed(3)));
}

const produceLoads = LOADS.map((load) => ({
  name: load.load,
  run: (side) => produce(side, load, (elapsedMs) => elapsedMs >= SLICE_MS),
}));
// Measure reads before the heavy write loads, because the nodes keep indexing those events long afterwards.
const loads = produceLoads
  .toSpliced(2, 0, { name: 'consume', prepare: fill, run: consume })
  .filter(({ name }) => wanted.length === 0 || wanted.some((part) => name.startsWith(part)));
const byPair = [];
for (let pair = 0; pair < Number(pairs); pair++) {
  byPair.push(await withNewClusters(loads, pair % 2 === 0));
  const ratios = byPair[pair].map(([ours, others]) => (ours.rate / others.rate).toFixed(2));
  console.error(`pair ${pair + 1} of ${pairs}: ${ratios.join(' ')}`);
}
for (const [at, { name }] of loads.entries()) {
  const measured = byPair.map((figures) => figures[at]);
  const ratiosOf = (figure) => quartiles(measured.map(([ours, others]) => ours[figure] / others[figure]));
  const rates = [0, 1].map((which) => Math.round(quartiles(measured.map((pair) => pair[which].rate))[1]));
  console.log(JSON.stringify({ load: name, rates, rateRatio: ratiosOf('rate'), costRatio: ratiosOf('costUs') }));
}
