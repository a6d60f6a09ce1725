// Usage: npm run setup && node --expose-gc bench/producer-heap.mjs [BATCHES] (default: 1000000)
// A client with default options sends BATCHES single-event batches to one node. Prints ten JSON lines, each with the
// client's heap after garbage collection and the node's smallest observed heap since the previous line. Neither should
// grow.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';
import { print } from './slices.mjs';

const BATCHES = Number(process.argv[2] ?? 1_000_000);
const PORT = Number(process.env.BENCH_PORT ?? 7600);
const LINES = 10;
const SCRAPES_PER_LINE = 50;
/** Small enough that the window never fills, so calls from different event loop iterations never share a batch. */
const IN_FLIGHT = 15;
const EVENT = { namespace: '/heap', data: Buffer.alloc(128, 65) };

const mebibytes = (bytes) => Number((bytes / 2 ** 20).toFixed(1));

async function send(client, batches) {
  const receipts = [];
  for (let sent = 0; sent < batches; sent++) {
    if (receipts.length === IN_FLIGHT) await receipts.shift();
    receipts.push(client.produce(EVENT));
    await nextTurn();
  }
  await Promise.all(receipts);
}

async function heapOfNode() {
  const text = await (await fetch(`http://127.0.0.1:${PORT + 1000}/metrics`)).text();
  return Number(/^nodejs_heap_size_used_bytes\S* (\d+)$/m.exec(text)[1]);
}

// A small cache fills up early, so it is not mistaken for growth.
const cluster = await startCluster({ portBase: PORT, size: 1, serverArguments: ['--max-cache-memory', '1MiB'] });
const client = new FlotillaClient({ hosts: cluster.hosts });
try {
  for (let line = 1; line <= LINES; line++) {
    const seen = [];
    while (seen.length < SCRAPES_PER_LINE) {
      await send(client, BATCHES / LINES / SCRAPES_PER_LINE);
      seen.push(await heapOfNode());
    }
    globalThis.gc();
    const clientMiB = mebibytes(process.memoryUsage().heapUsed);
    print({ batches: (line * BATCHES) / LINES, clientMiB, nodeMiB: mebibytes(Math.min(...seen)) });
  }
} finally {
  await client.close();
  await cluster.stop();
}
