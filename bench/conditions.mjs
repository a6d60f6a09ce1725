// Usage: npm run setup && node bench/conditions.mjs [ROUNDS]
// Compares conditional and plain appends, with three local replicas and one client. The log holds BENCH_EVENTS events
// (default: 10 million) of 128 bytes, with ten per namespace. Time slices alternate between plain single-event appends
// and appends that require an unused namespace, with 1, 16 and 64 in flight. Prints JSON lines with appends per second,
// latency, the nodes' CPU time per append, and the median ratios.
import { FlotillaClient } from '../dist/src/client/index.js';
import { processorTimeUs, startCluster } from './cluster.mjs';
import { print, quantile } from './slices.mjs';

const rounds = Number(process.argv[2] ?? 8);
const EVENTS = Number(process.env.BENCH_EVENTS ?? 10_000_000);
const NAMESPACES = EVENTS / 10;
const BATCH_EVENTS = 4000;
const IN_FLIGHT = [1, 16, 64];
const SLICE_MS = 1000;
/** Warm-up rounds are not counted. V8 needs a few thousand log entries to optimize the hot code. */
const WARM_UP_ROUNDS = 8;
const data = Buffer.alloc(128, 65);

async function fill(client) {
  const startMs = performance.now();
  let sent = 0;
  await Promise.all(
    Array.from({ length: 8 }, async () => {
      while (sent < EVENTS) {
        const first = sent;
        sent += BATCH_EVENTS;
        // Each namespace recurs throughout the log.
        const namespace = (n) => `/users/${(first + n) % NAMESPACES}`;
        await client.append(Array.from({ length: BATCH_EVENTS }, (_, n) => ({ namespace: namespace(n), data })));
      }
    }),
  );
  print({ events: sent, namespaces: NAMESPACES, fillSeconds: Math.round((performance.now() - startMs) / 1000) });
}

let used = 0;

async function slice(client, children, isConditional, inFlight) {
  const latencies = [];
  const nodesUs = processorTimeUs(children);
  const startMs = performance.now();
  await Promise.all(
    Array.from({ length: inFlight }, async () => {
      while (performance.now() - startMs < SLICE_MS) {
        const namespace = `/users/new-${used++}`;
        const sentMs = performance.now();
        await client.append([{ namespace, data }], isConditional ? { expectNone: namespace } : {});
        latencies.push(performance.now() - sentMs);
      }
    }),
  );
  return {
    perSecond: (latencies.length / (performance.now() - startMs)) * 1000,
    p50Ms: quantile(latencies, 0.5),
    p99Ms: quantile(latencies, 0.99),
    nodesUs: (processorTimeUs(children) - nodesUs) / latencies.length,
  };
}

async function compare(client, children, inFlight) {
  const measured = { plain: [], conditional: [] };
  for (let round = -WARM_UP_ROUNDS; round < rounds; round++)
    for (const kind of round % 2 === 0 ? ['plain', 'conditional'] : ['conditional', 'plain']) {
      const figures = await slice(client, children, kind === 'conditional', inFlight);
      if (round >= 0) measured[kind].push(figures);
    }
  const median = (slices, figureOf) => Number(quantile(slices.map(figureOf), 0.5).toFixed(2));
  for (const [append, slices] of Object.entries(measured)) {
    const figures = Object.keys(slices[0]).map((name) => [name, median(slices, (each) => each[name])]);
    print({ inFlight, append, ...Object.fromEntries(figures) });
  }
  const { plain, conditional } = measured;
  print({
    inFlight,
    conditionalToPlain: median(conditional, ({ perSecond }, round) => perSecond / plain[round].perSecond),
    p50MoreMs: median(conditional, ({ p50Ms }, round) => p50Ms - plain[round].p50Ms),
    costRatio: median(conditional, ({ nodesUs }, round) => nodesUs / plain[round].nodesUs),
  });
}

const cluster = await startCluster({ portBase: 7900 });
try {
  const client = new FlotillaClient({ hosts: cluster.hosts, timeoutMs: 600_000 });
  await fill(client);
  const firstMs = performance.now();
  await client.append([{ namespace: '/users/first', data }], { expectNone: '/users/first' });
  print({ firstConditionalMs: Math.round(performance.now() - firstMs) });
  for (const inFlight of IN_FLIGHT) await compare(client, cluster.children, inFlight);
  await client.close();
} finally {
  await cluster.stop();
}
