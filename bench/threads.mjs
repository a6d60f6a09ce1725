// Usage: node bench/threads.mjs [ROUNDS] [EVENTS] [LOAD …]
// Compares a node with two worker threads against one with none. Both hold the same varied JSON events of about 512
// bytes, and each load alternates between them. Prints one JSON object per load: the median of each node, and the
// quartiles of the ratio (threads / none). For append latency, lower is better.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { get } from 'node:http';
import { connect } from 'node:http2';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';

const [rounds = '5', events = '100000', ...wanted] = process.argv.slice(2);
const BATCH_EVENTS = 200;
const EVENTS = Math.ceil(Number(events) / BATCH_EVENTS) * BATCH_EVENTS;
const AGGREGATE_EVENTS = 20;
const SLICE_MS = 600;

function eventAt(at) {
  const hex = (bytes) => randomBytes(bytes).toString('hex');
  const lines = Array.from({ length: 5 }, (_, line) => ({ sku: hex(8), quantity: 1 + line, price: (at * line) % 997 }));
  const order = { id: hex(16), customer: { name: hex(10), city: hex(6) }, lines, total: at % 100, note: hex(58) };
  return { namespace: `/orders/${Math.floor(at / AGGREGATE_EVENTS)}`, type: 'Placed', data: JSON.stringify(order) };
}

async function read({ client }, options, expected) {
  let count = 0;
  for await (const batch of client.readBatches(options)) count += batch.length;
  assert.equal(count, expected);
}

async function scan(side) {
  await read(side, { where: ['data.total >= 99'] }, EVENTS / 100);
  return EVENTS;
}

async function loadAggregate(side) {
  await read(side, { glob: `/orders/${Math.floor((Math.random() * EVENTS) / AGGREGATE_EVENTS)}` }, AGGREGATE_EVENTS);
  return AGGREGATE_EVENTS;
}

/** Sends an empty ReadRequest. The responses are not decoded, so that the client leaves the cores to the node. */
async function readPlain({ port }) {
  const session = connect(`http://127.0.0.1:${port}`, { settings: { initialWindowSize: 2 ** 22 } });
  await once(session, 'connect');
  session.setLocalWindowSize(2 ** 22);
  const headers = { ':method': 'POST', ':path': '/flotilla.v1.EventService/Read', 'content-type': 'application/grpc' };
  const [trailers] = await once(session.request(headers).end(Buffer.alloc(5)).resume(), 'trailers');
  assert.equal(trailers['grpc-status'], '0');
  session.close();
  return EVENTS;
}

async function readPage({ port }) {
  const [response] = await once(
    get(`http://127.0.0.1:${port + 1000}/v1/streams/default/events?limit=1000`),
    'response',
  );
  assert.equal(response.statusCode, 200);
  await once(response.resume(), 'end');
  return Math.min(EVENTS, 1000);
}

/** Returns a load that measures events per second. */
function rateOf(readers, run) {
  return async (side) => {
    const startMs = performance.now();
    const counts = [];
    const repeat = async () => {
      while (performance.now() - startMs < SLICE_MS) counts.push(await run(side));
    };
    await Promise.all(Array.from({ length: readers }, repeat));
    return (1000 * counts.reduce((sum, count) => sum + count)) / (performance.now() - startMs);
  };
}

async function appendLatencyUs(side) {
  let isScanning = true;
  const scans = rateOf(
    4,
    scan,
  )(side).finally(() => {
    isScanning = false;
  });
  const latencies = [];
  while (isScanning) {
    const startMs = performance.now();
    await side.client.produce({ namespace: '/other', data: 'x' });
    latencies.push(1000 * (performance.now() - startMs));
    await sleep(10);
  }
  await scans;
  return quartiles(latencies)[1];
}

const LOADS = {
  'four where scans (events/s)': rateOf(4, scan),
  'one where scan (events/s)': rateOf(1, scan),
  'four plain gRPC readers (events/s)': rateOf(4, readPlain),
  'one plain gRPC reader (events/s)': rateOf(1, readPlain),
  'four HTTP readers (events/s)': rateOf(4, readPage),
  'aggregate loads (events/s)': rateOf(16, loadAggregate),
  'append p50 during four scans (µs)': appendLatencyUs,
};

function quartiles(values) {
  const sorted = values.toSorted((a, b) => a - b);
  return [0.25, 0.5, 0.75].map((at) => Number(sorted[Math.floor(sorted.length * at)].toFixed(2)));
}

const sides = [];
try {
  for (const threads of [0, 2]) {
    const port = 7460 + threads;
    const cluster = await startCluster({ portBase: port, size: 1, serverArguments: ['--threads', String(threads)] });
    sides.push({ port, cluster, client: new FlotillaClient({ hosts: cluster.hosts }) });
  }
  for (let first = 0; first < EVENTS; first += BATCH_EVENTS) {
    const batch = Array.from({ length: BATCH_EVENTS }, (_, at) => eventAt(first + at));
    await Promise.all(sides.map(({ client }) => client.append(batch)));
  }
  for (const [load, run] of Object.entries(LOADS)) {
    if (wanted.length > 0 && !wanted.some((part) => load.includes(part))) continue;
    for (const side of sides) await run(side);
    const results = [[], []];
    for (let round = 0; round < Number(rounds); round++)
      for (const [at, side] of sides.entries()) results[at].push(await run(side));
    const [none, threads] = results.map((values) => Math.round(quartiles(values)[1]));
    const ratio = quartiles(results[1].map((value, round) => value / results[0][round]));
    console.log(JSON.stringify({ load, none, threads, ratio }));
  }
} finally {
  for (const { client, cluster } of sides) {
    await client.close();
    await cluster.stop();
  }
}
