// Usage: npm run setup && node bench/groups.mjs [ROUNDS]
// Compares a consumer group with a plain read of the same events, and with a NATS JetStream pull consumer that uses
// explicit acknowledgements. The setup has three local replicas, 128-byte events in 10,000 namespaces, and one
// consuming process. Each round runs a plain read, then one consumer and eight consumers, each against the same number
// of JetStream pullers. A consumer group preserves the order within each namespace and JetStream does not, so one
// consumer also runs unordered. Finally, a tail and eight consumers follow a producer that appends at full speed.
//
// Each row has the events per second and the CPU time per event of the nodes and the client. The last rows are the
// median ratios. The machine's speed varies, so only the ratios are reliable.
//
// JetStream is included if `nats-server` is on the PATH (Debian's package has that name) and the official client is
// installed next to this checkout or in the directory NATS_CLIENT. Install it there with:
// `npm install @nats-io/jetstream@3 @nats-io/transport-node@3`
import { spawn, spawnSync } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { FlotillaClient } from '../dist/src/client/index.js';
import { processorTimeUs, startCluster } from './cluster.mjs';
import { print } from './slices.mjs';

const rounds = Number(process.argv[2] ?? 3);
const EVENTS = Number(process.env.BENCH_EVENTS ?? 200_000);
/**
 * Warm-up rounds are printed but not counted. V8 needs about ten thousand log entries to optimize the hot code.
 * JetStream's servers are native code, so it joins only the last two rounds, to warm up its client.
 */
const WARM_UP_ROUNDS = 10;
const NAMESPACES = 10_000;
const BATCH_EVENTS = 500;
/** The number of events that a consumer handles concurrently, and that JetStream's client requests at once. */
const CONCURRENCY = Number(process.env.BENCH_CONCURRENCY ?? 500);
const payload = Buffer.alloc(128, 65);

/** Runs `consume`, which returns the number of events received, and prints its rate and CPU cost. */
async function measure(label, children, consume) {
  const nodesUs = processorTimeUs(children);
  const client = process.cpuUsage();
  const startMs = performance.now();
  const seen = await consume();
  const elapsedMs = performance.now() - startMs;
  if (seen < EVENTS) throw new Error(`${label}: received ${seen} of ${EVENTS} events`);
  const { user, system } = process.cpuUsage(client);
  const perEvent = (us) => Number((us / seen).toFixed(1));
  const eventsPerSecond = Math.round((seen / elapsedMs) * 1000);
  const costs = {
    nodesUsPerEvent: perEvent(processorTimeUs(children) - nodesUs),
    clientUsPerEvent: perEvent(user + system),
  };
  print({ consume: label, eventsPerSecond, ...costs });
  return eventsPerSecond;
}

async function readPlainly(client) {
  let seen = 0;
  for await (const event of client.read({ consistency: 'confirmed' })) if (event.data.length === 128) seen++;
  return seen;
}

/** Resolves once every event has been acknowledged and the acknowledgements are committed. */
async function readAsGroup(client, name, members, order = 'namespace') {
  const stop = new AbortController();
  let seen = 0;
  const handler = ({ event }) => {
    if (event.data.length === 128 && ++seen === EVENTS) stop.abort();
  };
  const group = client.group(name, { order });
  const options = { concurrency: CONCURRENCY, signal: stop.signal };
  await Promise.all(Array.from({ length: members }, () => group.run(handler, options)));
  const { acknowledged } = await group.info();
  if (acknowledged !== EVENTS) throw new Error(`${acknowledged} of ${EVENTS} events were acknowledged`);
  return seen;
}

async function fill(client) {
  for (let at = 0; at < EVENTS; at += BATCH_EVENTS)
    await client.append(
      Array.from({ length: BATCH_EVENTS }, (_, n) => ({
        namespace: `/orders/${(at + n) % NAMESPACES}`,
        data: payload,
      })),
    );
}

/** Like `tailAsGroup`, starts at the end of the stream and returns once it has received all newly appended events. */
async function tailPlainly(client) {
  const { lastId: startAfter } = await client.stream();
  const filled = fill(client);
  let seen = 0;
  for await (const event of client.tail({ startAfter })) if (event.data.length === 128 && ++seen === EVENTS) break;
  await filled;
  return seen;
}

async function tailAsGroup(client, name) {
  await client.group(name, { start: 'end' }).create();
  const [seen] = await Promise.all([readAsGroup(client, name, 8), fill(client)]);
  return seen;
}

async function startFlotilla() {
  const cluster = await startCluster({ portBase: 7800 });
  const client = new FlotillaClient({ hosts: cluster.hosts });
  await fill(client);
  return {
    plain: () => measure('plain read', cluster.children, () => readPlainly(client)),
    tail: () => measure('tail', cluster.children, () => tailPlainly(client)),
    tailingGroup: (round) => measure('tail with 8 consumers', cluster.children, () => tailAsGroup(client, `t${round}`)),
    group: (round, members, order = 'namespace') =>
      measure(`group of ${members}, order ${order}`, cluster.children, () =>
        readAsGroup(client, `g${round}-${members}-${order}`, members, order),
      ),
    async stop() {
      await client.close();
      await cluster.stop();
    },
  };
}

/** Returns the official NATS client, or undefined if it or the server is not installed. */
async function natsClient() {
  if (spawnSync('nats-server', ['--version']).error !== undefined) return undefined;
  const require = createRequire(join(resolve(process.env.NATS_CLIENT ?? import.meta.dirname), 'here.js'));
  const load = (name) => import(pathToFileURL(require.resolve(name)).href);
  try {
    return { ...(await load('@nats-io/jetstream')), ...(await load('@nats-io/transport-node')) };
  } catch {
    return undefined;
  }
}

async function startNats({ connect, jetstream, jetstreamManager, AckPolicy }) {
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-bench-nats-'));
  const routes = [1, 2, 3].map((n) => `nats://127.0.0.1:${7850 + n}`).join(', ');
  const children = [];
  for (const n of [1, 2, 3]) {
    const file = join(directory, `${n}.conf`);
    const cluster = `cluster { name: c, listen: "127.0.0.1:${7850 + n}", routes: [${routes}] }`;
    const store = `jetstream { store_dir: "${join(directory, String(n))}" }`;
    await writeFile(file, `server_name: n${n}\nlisten: "127.0.0.1:${7840 + n}"\n${store}\n${cluster}\n`);
    children.push(spawn('nats-server', ['-c', file], { stdio: 'ignore' }));
  }
  const connection = await connect({ servers: '127.0.0.1:7841', waitOnFirstConnect: true });
  const manager = await untilItWorks(() => jetstreamManager(connection));
  await untilItWorks(() =>
    manager.streams.add({ name: 'S', subjects: ['orders.*'], num_replicas: 3, storage: 'file' }),
  );
  const js = jetstream(connection);
  for (let at = 0; at < EVENTS; at += BATCH_EVENTS)
    await Promise.all(
      Array.from({ length: BATCH_EVENTS }, (_, n) => js.publish(`orders.${(at + n) % NAMESPACES}`, payload)),
    );
  const consume = async (name, members) => {
    await manager.consumers.add('S', { durable_name: name, ack_policy: AckPolicy.Explicit, max_ack_pending: 65_536 });
    const consumer = await js.consumers.get('S', name);
    const pulls = await Promise.all(
      Array.from({ length: members }, () => consumer.consume({ max_messages: CONCURRENCY })),
    );
    let seen = 0;
    const work = async (messages) => {
      for await (const message of messages) {
        message.ack();
        if (message.data.length === 128 && ++seen === EVENTS) for (const pull of pulls) pull.stop();
      }
    };
    await Promise.all(pulls.map(work));
    while ((await consumer.info()).num_ack_pending > 0) await sleep(1);
    return seen;
  };
  return {
    consume: (round, members) =>
      measure(`JetStream, explicit ack, ${members} pulling`, children, () => consume(`c${round}-${members}`, members)),
    async stop() {
      await connection.close();
      for (const child of children) child.kill('SIGKILL');
      await rm(directory, { recursive: true, force: true, maxRetries: 5 });
    },
  };
}

/** Retries a call, because JetStream has no leader right after startup. */
async function untilItWorks(call) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await call();
    } catch (error) {
      if (attempt === 50) throw error;
      await sleep(200);
    }
  }
}

const nats = await natsClient();
if (nats === undefined)
  console.error('skipping JetStream: nats-server or its client was not found; see bench/groups.mjs for setup');
const running = [];
try {
  const flotilla = await startFlotilla();
  running.push(flotilla);
  const peer = nats && (await startNats(nats));
  if (peer !== undefined) running.push(peer);
  const ratios = {};
  const note = (name, ours, other) => {
    if (other !== undefined) ratios[name] = [...(ratios[name] ?? []), ours / other];
  };
  for (let round = 1; round <= WARM_UP_ROUNDS + rounds; round++) {
    const other = round > WARM_UP_ROUNDS - 2 ? peer : undefined;
    const plain = await flotilla.plain();
    const one = await flotilla.group(round, 1);
    const jetstream = await other?.consume(round, 1);
    const unordered = await flotilla.group(round, 1, 'none');
    const eight = await flotilla.group(round, 8);
    const jetstreamOfEight = await other?.consume(round, 8);
    if (round <= WARM_UP_ROUNDS) continue;
    note('one consumer / plain read', one, plain);
    note('eight consumers / plain read', eight, plain);
    note('one consumer / JetStream with one', one, jetstream);
    note('one unordered consumer / JetStream with one', unordered, jetstream);
    note('eight consumers / JetStream with eight', eight, jetstreamOfEight);
  }
  const tailing = [];
  for (let round = 1; round <= rounds; round++)
    tailing.push((await flotilla.tailingGroup(round)) / (await flotilla.tail()));
  ratios['eight consumers / tail, with a live producer'] = tailing;
  for (const [ratio, values] of Object.entries(ratios))
    print({ ratio, median: Number(values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)].toFixed(2)) });
} finally {
  for (const each of running) await each.stop();
}
