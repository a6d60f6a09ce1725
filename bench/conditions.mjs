// Usage: npm run setup && node bench/conditions.mjs [ROUNDS]
// Conditional appends beside plain ones: three replicas on loopback, one client, and a log of BENCH_EVENTS events (10
// million) of 128 bytes in a tenth as many namespaces. Slices of single events that are appended plainly, and of others
// on condition that their namespace was never used, take turns. It prints appends a second, latency and the processor
// time that the nodes take for one, and then the medians of the ratios. One JSON object a line.
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaClient } from '../dist/src/client/index.js';
import { processorTimeUs, startCluster } from './cluster.mjs';
import { print, quantile } from './slices.mjs';

const rounds = Number(process.argv[2] ?? 8);
const EVENTS = Number(process.env.BENCH_EVENTS ?? 10_000_000);
const NAMESPACES = EVENTS / 10;
const BATCH_EVENTS = 4000;
const IN_FLIGHT = 64;
const SLICE_MS = 1000;
/** Nodes that take no more of the processors in five seconds have nothing to do. */
const IDLE_US = 400_000;
const data = Buffer.alloc(128, 65);

async function fill(client) {
  const startMs = performance.now();
  let sent = 0;
  await Promise.all(
    Array.from({ length: 8 }, async () => {
      while (sent < EVENTS) {
        const first = sent;
        sent += BATCH_EVENTS;
        // Each namespace comes again all over the log.
        const namespace = (n) => `/users/${(first + n) % NAMESPACES}`;
        await client.append(Array.from({ length: BATCH_EVENTS }, (_, n) => ({ namespace: namespace(n), data })));
      }
    }),
  );
  print({ events: sent, namespaces: NAMESPACES, fillSeconds: Math.round((performance.now() - startMs) / 1000) });
}

/** Waits until the nodes have made their indexes, which would take the processors from both kinds of appends. */
async function indexed(children) {
  const startMs = performance.now();
  for (let beforeUs = 0; processorTimeUs(children) - beforeUs > IDLE_US; await sleep(5000))
    beforeUs = processorTimeUs(children);
  print({ indexSeconds: Math.round((performance.now() - startMs) / 1000) });
}

let used = 0;

async function slice(client, children, isConditional) {
  const latencies = [];
  const nodesUs = processorTimeUs(children);
  const startMs = performance.now();
  await Promise.all(
    Array.from({ length: IN_FLIGHT }, async () => {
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

const cluster = await startCluster({ portBase: 7900 });
try {
  const client = new FlotillaClient({ hosts: cluster.hosts, timeoutMs: 600_000 });
  await fill(client);
  await indexed(cluster.children);
  const measured = { plain: [], conditional: [] };
  // The first conditional append reads what no index covers yet.
  const firstMs = performance.now();
  await client.append([{ namespace: '/users/first', data }], { expectNone: '/users/first' });
  print({ firstConditionalMs: Math.round(performance.now() - firstMs) });
  for (let round = -1; round < rounds; round++)
    for (const kind of round % 2 === 0 ? ['plain', 'conditional'] : ['conditional', 'plain']) {
      const figures = await slice(client, cluster.children, kind === 'conditional');
      // V8 compiles in the first round what the others run.
      if (round >= 0) measured[kind].push(figures);
    }
  const median = (kind, figure) =>
    quantile(
      measured[kind].map((figures) => figures[figure]),
      0.5,
    );
  for (const kind of Object.keys(measured)) {
    const figures = ['perSecond', 'p50Ms', 'p99Ms', 'nodesUs'].map((figure) => [
      figure,
      Number(median(kind, figure).toFixed(2)),
    ]);
    print({ append: kind, ...Object.fromEntries(figures) });
  }
  const rates = measured.conditional.map(({ perSecond }, round) => perSecond / measured.plain[round].perSecond);
  const costs = measured.conditional.map(({ nodesUs }, round) => nodesUs / measured.plain[round].nodesUs);
  print({
    conditionalToPlain: Number(quantile(rates, 0.5).toFixed(2)),
    costRatio: Number(quantile(costs, 0.5).toFixed(2)),
  });
  await client.close();
} finally {
  await cluster.stop();
}
