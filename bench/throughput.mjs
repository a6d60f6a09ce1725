// Usage: npm run setup && node bench/throughput.mjs
// Measures throughput and latency with three local replicas, fsync before acknowledgement, 128-byte payloads and one
// client. It runs 1, 16 and 2,000 concurrent producers, then batches of 64 KiB, then a read from the start. Prints JSON
// lines.
//
// It first appends WARM_UP_ENTRIES events one at a time, and prints that figure too. Until then, V8 interprets much of
// the nodes' code, and a single append takes two to three times as long. The machine's speed varies, so compare only
// runs that were interleaved. The payload is one repeated byte, unless BENCH_PAYLOAD is "random".
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';
import { randomPayloads } from './payloads.mjs';
import { print } from './slices.mjs';

const REPEATED = Buffer.alloc(128, 65);
const payload = process.env.BENCH_PAYLOAD === 'random' ? randomPayloads(128) : () => REPEATED;
const NAMESPACES = Array.from({ length: 10 }, (_, n) => `/s/a/${n}`);
/** The number of events in an encoded batch of about 64 KiB. */
const BATCH_EVENTS = 480;
const seconds = Number(process.env.BENCH_SECONDS ?? 3);

/** The number of log entries after which latency stops improving. */
const WARM_UP_ENTRIES = 6000;

let produced = 0;
const event = () => ({ namespace: NAMESPACES[produced++ % NAMESPACES.length], data: payload() });

/** `until` receives the elapsed milliseconds and the number of completed calls, and returns true to stop. */
async function inFlight(label, concurrency, until, eventsPerCall, call) {
  const latencies = [];
  const start = performance.now();
  await Promise.all(
    Array.from({ length: concurrency }, async () => {
      while (!until(performance.now() - start, latencies.length)) {
        const sent = performance.now();
        await call();
        latencies.push(performance.now() - sent);
      }
    }),
  );
  const elapsed = (performance.now() - start) / 1000;
  latencies.sort((a, b) => a - b);
  const at = (quantile) => Number((latencies[Math.floor(latencies.length * quantile)] ?? Number.NaN).toFixed(2));
  print({
    flotilla: label,
    inFlight: concurrency,
    eventsPerSecond: Math.round((latencies.length * eventsPerCall) / elapsed),
    p50Ms: at(0.5),
    p99Ms: at(0.99),
  });
}

async function consume(client, total) {
  let seen = 0;
  const start = performance.now();
  for await (const events of client.readBatches({ consistency: 'confirmed' })) seen += events.length;
  if (seen !== total) throw new Error(`received ${seen} of ${total} events`);
  print({ flotilla: 'consume', consumedPerSecond: Math.round((seen / (performance.now() - start)) * 1000) });
}

const after = (duration) => (elapsedMs) => elapsedMs >= duration * 1000;

const cluster = await startCluster();
try {
  const client = new FlotillaClient({ hosts: cluster.hosts });
  const produceOne = () => client.produce(event());
  await inFlight('warm-up', 1, (_elapsedMs, calls) => calls >= WARM_UP_ENTRIES, 1, produceOne);
  await inFlight('await produce(one event)', 1, after(seconds), 1, produceOne);
  await inFlight('await produce(one event)', 16, after(seconds), 1, produceOne);
  await inFlight('await produce(one event)', 2000, after(seconds * 2), 1, produceOne);
  await inFlight('batches of 64 KiB', 8, after(seconds * 2), BATCH_EVENTS, () =>
    client.append(Array.from({ length: BATCH_EVENTS }, event)),
  );
  await consume(client, produced);
  await client.close();
} finally {
  await cluster.stop();
}
