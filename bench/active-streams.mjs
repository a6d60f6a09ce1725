// Usage: npm run setup && node bench/active-streams.mjs [STREAMS …] (default: 100 500)
// Compares appends to many concurrent streams, each with a separate client, against one stream under the same load (see
// LOADS). Runs alternate between the two, on three local nodes each. The single stream gets a separate cluster, because
// it is slower next to many others, which would inflate the ratio. Prints one JSON line per pair: total events per
// second, the ratio to the single stream, and the nodes' CPU time. BENCH_LOADS is a pattern that selects loads. The
// clients share their connections unless BENCH_SHARED is 0.
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaClient } from '../dist/src/client/index.js';
import { processorTimeUs, startCluster } from './cluster.mjs';
import { print } from './slices.mjs';

const COUNTS = process.argv.length > 2 ? process.argv.slice(2).map(Number) : [100, 500];
const SECONDS = Number(process.env.BENCH_SECONDS ?? 5);
const PAIRS = Number(process.env.BENCH_PAIRS ?? 3);
const EVENT = { namespace: '/s/a', data: Buffer.alloc(128, 65) };
const WARMING_PAIRS = 2;
const RESTING_SHARE = 0.15;
const LOOK_MS = 500;
const CHOSEN = new RegExp(process.env.BENCH_LOADS ?? '');
const IS_SHARED = process.env.BENCH_SHARED !== '0';
const BATCH = Array.from({ length: 480 }, () => EVENT);

/**
 * With `stays`, each caller uses one stream. Otherwise calls go to the streams in round-robin order, so no two events
 * of a stream are batched. All streams are busy at once only if there are at least as many callers as streams.
 */
const LOADS = {
  '32 batches of 64 KiB': { events: BATCH, inFlight: 32, stays: false },
  '500 batches of 64 KiB': { events: BATCH, inFlight: 500, stays: true },
  '20,000 single events': { events: [EVENT], inFlight: 20_000, stays: true },
  '2,000 single events': { events: [EVENT], inFlight: 2000, stays: true },
  '2,000 single events, scattered': { events: [EVENT], inFlight: 2000, stays: false },
};

/** Waits until a cluster is idle. Its background work, such as sealing segments, would slow down the other cluster. */
async function untilAtRest(children) {
  for (;;) {
    const beforeUs = processorTimeUs(children);
    await sleep(LOOK_MS);
    if (processorTimeUs(children) - beforeUs < RESTING_SHARE * LOOK_MS * 1000) return;
  }
}

async function measure({ children }, clients, { events, inFlight, stays }) {
  const [startMs, startUs] = [performance.now(), processorTimeUs(children)];
  let count = 0;
  let calls = 0;
  const work = async (_, caller) => {
    while (performance.now() - startMs < SECONDS * 1000) {
      await clients[(stays ? caller : calls++) % clients.length].append(events);
      count += events.length;
    }
  };
  await Promise.all(Array.from({ length: inFlight }, work));
  const perSecond = Math.round((1000 * count) / (performance.now() - startMs));
  await untilAtRest(children);
  return { perSecond, nodeUsPerEvent: Number(((processorTimeUs(children) - startUs) / count).toFixed(1)) };
}

const cluster = await startCluster();
const baseline = await startCluster({ portBase: 7300 });
const admin = new FlotillaClient({ hosts: cluster.hosts });
const alone = new FlotillaClient({ hosts: baseline.hosts });
const clients = [];
try {
  for (const streams of COUNTS) {
    while (clients.length < streams) {
      const names = Array.from({ length: Math.min(20, streams - clients.length) }, (_, n) => `s${clients.length + n}`);
      await Promise.all(names.map((name) => admin.createStream(name)));
      clients.push(
        ...names.map((stream) =>
          IS_SHARED ? admin.forStream(stream) : new FlotillaClient({ hosts: cluster.hosts, stream }),
        ),
      );
      // Connect the clients a few at a time, as in a real deployment.
      await Promise.all(clients.slice(-names.length).map((client) => client.produce(EVENT)));
    }
    for (const [name, load] of Object.entries(LOADS).filter(([each]) => CHOSEN.test(each)))
      for (let pair = 1 - WARMING_PAIRS; pair <= PAIRS; pair++) {
        const [one, many] = [await measure(baseline, [alone], load), await measure(cluster, clients, load)];
        if (pair > 0)
          print({ load: name, streams, ratio: Number((many.perSecond / one.perSecond).toFixed(2)), one, many });
      }
  }
} finally {
  await Promise.all([admin, alone, ...clients].map((client) => client.close()));
  await Promise.all([cluster.stop(), baseline.stop()]);
}
