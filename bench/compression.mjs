// Usage: npm run setup && node bench/compression.mjs [bulk|scattered|random ...] [--rounds 8] [--port 7200]
// Appends batches of 512-byte events to two streams with three replicas, one with `compression: true` and one without,
// in alternating slices. Then reads them back. Prints one JSON line per measurement; a ratio is compressed / plain.
import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, statSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { FlotillaClient } from '../dist/src/client/index.js';
import { processorTimeUs, startCluster } from './cluster.mjs';
import { PAYLOADS } from './order-events.mjs';
import { print, quantile } from './slices.mjs';

const BATCH_EVENTS = 128;
const SLICE_BATCHES = 400;
const AGGREGATE_EVENTS = 20;
const VARIANTS = {
  bulk: { payload: 'json', namespaces: 10 },
  // These aggregates are spread over the whole log, so the index copies their events.
  scattered: { payload: 'json' },
  random: { payload: 'random', namespaces: 10, onlyWrites: true },
};

/** Makes `calls` calls. Each returns the number of events or operations that it completed. */
async function slice(cluster, { calls, inFlight }, call) {
  const [startMs, nodesUs, client] = [performance.now(), processorTimeUs(cluster.children), process.cpuUsage()];
  let [left, done] = [calls, 0];
  const worker = async () => {
    while (left-- > 0) done = (await call()) + done;
  };
  await Promise.all(Array.from({ length: inFlight }, worker));
  const perSecond = Math.round((1000 * done) / (performance.now() - startMs));
  // Let background work finish, so that it does not count against the other stream.
  await sleep(100);
  const { user, system } = process.cpuUsage(client);
  const nodesCpuUs = (processorTimeUs(cluster.children) - nodesUs) / done;
  return { perSecond, clientCpuUs: (user + system) / done, nodesCpuUs };
}

/**
 * Returns the medians as [plain, compressed], and the quartiles of the rate ratio. One extra round runs first as a
 * warm-up.
 */
async function compare(cluster, sides, terms, call) {
  const pairs = [];
  for (let round = 0; round <= terms.rounds; round++) {
    const pair = [];
    for (const at of round % 2 === 0 ? [0, 1] : [1, 0]) pair[at] = await slice(cluster, terms, () => call(sides[at]));
    if (round > 0) pairs.push(pair);
  }
  const ratios = pairs.map(([plain, compressed]) => compressed.perSecond / plain.perSecond);
  const valuesOf = (at, key) => pairs.map((pair) => pair[at][key]);
  const medians = Object.keys(pairs[0][0]).map((key) => [key, [0, 1].map((at) => quantile(valuesOf(at, key), 0.5))]);
  return { ratio: [0.25, 0.5, 0.75].map((share) => quantile(ratios, share)), ...Object.fromEntries(medians) };
}

/** Measures the TCP payload per event of a client that appends through a proxy and then reads the same events. */
async function wireBytes(host, { stream, compression, batch }) {
  const sockets = [];
  const proxy = createServer((socket) => {
    const node = connect(Number(host.split(':')[1]), '127.0.0.1');
    for (const end of [socket, node]) end.setNoDelay().on('error', () => undefined);
    socket.pipe(node).pipe(socket);
    sockets.push(socket);
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  const options = { hosts: `127.0.0.1:${proxy.address().port}`, stream, followLeader: false };
  const [writer, reader] = [new FlotillaClient({ ...options, compression }), new FlotillaClient(options)];
  const batches = 50;
  for (let left = batches; left > 0; left--) await writer.append(batch());
  const events = await countRead(reader, { last: batches * BATCH_EVENTS });
  const total = (key) => sockets.reduce((sum, socket) => sum + socket[key], 0) / events;
  const bytes = { append: total('bytesRead'), read: total('bytesWritten') };
  await Promise.all([writer.close(), reader.close()]);
  proxy.close();
  return bytes;
}

async function countRead(client, options) {
  let bytes = 0;
  for await (const events of client.readBatches(options)) for (const { data } of events) bytes += data.byteLength;
  return bytes / 512;
}

/** Returns the size of one replica of each of the two newest streams, including its index. */
function diskBytes(directory) {
  const sizes = [];
  for (const path of readdirSync(directory, { recursive: true })) {
    const group = Number(/groups\/(\d+)\//.exec(path)?.[1] ?? 0);
    sizes[group] = (sizes[group] ?? 0) + (statSync(join(directory, path), { throwIfNoEntry: false })?.size ?? 0) / 3;
  }
  return sizes.slice(-2);
}

function sideOf(hosts, compression, payloads, namespaces) {
  const stream = compression ? 'compressed' : 'plain';
  let next = 0;
  const event = () => ({ namespace: `/orders/${next % namespaces}`, data: payloads[next++ % payloads.length] });
  const batch = () => Array.from({ length: BATCH_EVENTS }, event);
  return { stream, compression, batch, firstIds: [], client: new FlotillaClient({ hosts, stream, compression }) };
}

async function append({ client, batch, firstIds }) {
  firstIds.push((await client.append(batch())).eventId);
  return BATCH_EVENTS;
}

async function get({ client, firstIds }) {
  const { counter, actor } = firstIds[randomInt(firstIds.length)];
  return (await client.get(`${counter + randomInt(BATCH_EVENTS)}.${actor}`)).data.byteLength / 512;
}

async function run(variant, rounds, portBase) {
  const events = (rounds + 1) * SLICE_BATCHES * BATCH_EVENTS;
  const { payload, namespaces = events / AGGREGATE_EVENTS, onlyWrites } = VARIANTS[variant];
  const payloads = Array.from({ length: 20_011 }, PAYLOADS[payload]);
  const cluster = await startCluster({ portBase });
  const sides = [false, true].map((compression) => sideOf(cluster.hosts, compression, payloads, namespaces));
  const measure = async (work, terms, call) =>
    print({ variant, work, ...(await compare(cluster, sides, { rounds: Math.min(rounds, 4), ...terms }, call)) });
  const size = (work, bytes) =>
    print({ variant, work, ratio: Number((bytes[1] / bytes[0]).toFixed(3)), bytesPerEvent: bytes.map(Math.round) });
  const load = async ({ client }) => {
    assert.equal(await countRead(client, { glob: `/orders/${randomInt(namespaces)}` }), AGGREGATE_EVENTS);
    return 1;
  };
  try {
    for (const { client, stream } of sides) await client.createStream(stream);
    await measure('append', { rounds, calls: SLICE_BATCHES, inFlight: 8 }, append);
    if (onlyWrites) return;
    await sleep(3000);
    const stored = diskBytes(cluster.directory).map((bytes) => bytes / events);
    size('disk', stored);
    await measure('get', { calls: 2000, inFlight: 64 }, get);
    if (variant === 'scattered') await measure('load', { calls: 1000, inFlight: 64 }, load);
    else await measure('read', { calls: 1, inFlight: 1 }, ({ client }) => countRead(client, { limit: 100_000 }));
    const wire = [await wireBytes(cluster.hosts[0], sides[0]), await wireBytes(cluster.hosts[0], sides[1])];
    for (const way of ['append', 'read']) size(`wire, ${way}`, [wire[0][way], wire[1][way]]);
  } finally {
    await Promise.all(sides.map(({ client }) => client.close()));
    await cluster.stop();
  }
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { rounds: { type: 'string', default: '8' }, port: { type: 'string', default: '7200' } },
});
assert.match(values.rounds, /^[1-9]\d*$/, '--rounds must be a positive whole number');
for (const name of positionals) assert.ok(Object.hasOwn(VARIANTS, name), `unknown variant "${name}"`);
for (const variant of positionals.length > 0 ? positionals : Object.keys(VARIANTS))
  await run(variant, Number(values.rounds), Number(values.port));
