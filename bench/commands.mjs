// Usage: npm run setup && node bench/commands.mjs [VARIANT...] [--events N] [--seconds S] [--pause S] [--port P]
// Measures the operations of an event-sourced service on three replicas: getting an event, loading an aggregate and
// running a command. Each variant fills a new cluster and prints one JSON line per measurement. All variants run by
// default, and --help lists them.
import assert from 'node:assert/strict';
import { createHash, randomInt } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { FlotillaClient } from '../dist/src/client/index.js';
import { AGGREGATE_EVENTS, balanceOf, deposit, depositEvent, runLoad } from '../dist/src/load-test/index.js';
import { processorTimeUs, startCluster } from './cluster.mjs';
import { print } from './slices.mjs';

const IN_FLIGHT = [1, 64];

const hashOf = (number) => createHash('sha256').update(String(number)).digest('hex');
const uuidOf = (number) => hashOf(number).replace(/(.{8})(.{4})(.{4})(.{4})(.{12}).*/, '$1-$2-$3-$4-$5');

const DEFAULTS = {
  events: 1_000_000,
  eventBytes: 128,
  batchEvents: 500,
  largeEvents: 0,
  nameOf: (number) => number.toString(36),
  works: ['get', 'load', 'command'],
};

const VARIANTS = {
  standard: { about: 'aggregates of 20 events of 128 bytes, spread evenly over the log' },
  'uuid-names': { about: 'aggregates named by UUIDs', nameOf: uuidOf },
  'single-events': { about: 'one event per batch (100,000 events by default)', batchEvents: 1, events: 100_000 },
  'large-events': { about: '4 KiB events (100,000 by default)', eventBytes: 4096, batchEvents: 50, events: 100_000 },
  'large-aggregate': { about: 'loads of one aggregate of 10,000 events', largeEvents: 10_000, works: ['loadLarge'] },
  'missing-aggregate': { about: 'loads of aggregates that have no events', works: ['loadMissing'] },
  'heavy-writes': { about: 'loads while another client appends at full speed', hasWriter: true, works: ['load'] },
};

/** Appends the events. Returns the actor id of each event, indexed by its counter. */
async function fill(client, { events, eventBytes, batchEvents, largeEvents }, names) {
  // A named producer never merges calls, so each call is exactly one batch.
  const producer = await client.openProducer('fill');
  const total = events + largeEvents;
  const actors = new Uint16Array(total + 1);
  let next = 0;
  let large = 0;
  const nextEvent = () => {
    const isLarge = large < Math.floor((++next * largeEvents) / total);
    if (isLarge) large++;
    return depositEvent(isLarge ? '/accounts/large-one' : names[(next - large) % names.length], eventBytes);
  };
  await concurrently(batchEvents === 1 ? 16 : 2, async () => {
    while (next < total) {
      const batch = Array.from({ length: Math.min(batchEvents, total - next) }, nextEvent);
      const { eventId, count } = await producer.append(batch);
      actors.fill(eventId.actor, eventId.counter, eventId.counter + count);
    }
  });
  await producer.close();
  return actors;
}

function worksOf(client, { eventBytes, largeEvents }, names, actors) {
  const aggregate = (name) => balanceOf(client, name);
  const anyName = () => names[randomInt(names.length)];
  return {
    async get() {
      const counter = randomInt(1, actors.length);
      assert.equal((await client.get(`${counter}.${actors[counter]}`)).json().amount, 1);
    },
    load: async () => assert.equal(await aggregate(anyName()).read(), AGGREGATE_EVENTS),
    loadLarge: async () => assert.equal(await aggregate('/accounts/large-one').read(), largeEvents),
    loadMissing: async () => assert.equal(await aggregate(`${anyName()}-missing`).read(), 0),
    command: () => deposit(client, anyName(), eventBytes),
  };
}

/** Appends to other aggregates until the returned function is called, which resolves with the events per second. */
function startWriter(hosts, { eventBytes, batchEvents }, names) {
  const client = new FlotillaClient({ hosts });
  const startMs = performance.now();
  const nextEvent = () => depositEvent(`${names[randomInt(names.length)]}-other`, eventBytes);
  let isStopped = false;
  let written = 0;
  const writing = concurrently(4, async () => {
    while (!isStopped) {
      await client.append(Array.from({ length: batchEvents }, nextEvent));
      written += batchEvents;
    }
  }).finally(() => client.close());
  writing.catch(() => undefined);
  return async () => {
    isStopped = true;
    await writing;
    return perSecond(written, startMs);
  };
}

async function measure(cluster, inFlight, seconds, work) {
  const nodesBeforeUs = processorTimeUs(cluster.children);
  const clientBefore = process.cpuUsage();
  const { completed, ...load } = await runLoad(work, { durationMs: seconds * 1000, inFlight });
  const { user, system } = process.cpuUsage(clientBefore);
  return {
    inFlight,
    perSecond: load.perSecond,
    p50Ms: load.p50Ms,
    p99Ms: load.p99Ms,
    clientCpuUs: Math.round((user + system) / completed),
    nodesCpuUs: Math.round((processorTimeUs(cluster.children) - nodesBeforeUs) / completed),
  };
}

async function run(variant, { events, seconds, pause, port }) {
  const terms = { ...DEFAULTS, ...VARIANTS[variant] };
  const aggregates = Math.ceil((events ?? terms.events) / AGGREGATE_EVENTS);
  terms.events = aggregates * AGGREGATE_EVENTS;
  const names = Array.from({ length: aggregates }, (_, number) => `/accounts/${terms.nameOf(number)}`);
  const report = (work, figures) => print({ variant, events: terms.events, work, ...figures });
  const cluster = await startCluster({ portBase: port });
  const client = new FlotillaClient({ hosts: cluster.hosts });
  try {
    const startMs = performance.now();
    const actors = await fill(client, terms, names);
    report('fill', { perSecond: perSecond(actors.length - 1, startMs) });
    await sleep(pause * 1000);
    const works = worksOf(client, terms, names, actors);
    const stopWriter = terms.hasWriter ? startWriter(cluster.hosts, terms, names) : undefined;
    for (const work of terms.works) {
      // Warm up the JIT compiler.
      await measure(cluster, 4, seconds / 3, works[work]);
      for (const inFlight of IN_FLIGHT) report(work, await measure(cluster, inFlight, seconds, works[work]));
    }
    if (stopWriter !== undefined) report('write', { perSecond: await stopWriter() });
    report('memory', { peakMiB: Math.max(...cluster.children.map(peakMemoryMiB)) });
    report('restart', { readyMs: await restartMs(cluster) });
  } finally {
    await client.close();
    await cluster.stop();
  }
}

function peakMemoryMiB({ pid }) {
  return Math.round(Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1]) / 1024);
}

/** Kills the first node and returns the time from its start until it is ready. */
async function restartMs(cluster) {
  await cluster.kill(0, 'SIGKILL');
  const startMs = performance.now();
  cluster.restart(0);
  await cluster.ready(0);
  return Math.round(performance.now() - startMs);
}

function concurrently(count, task) {
  return Promise.all(Array.from({ length: count }, task));
}

function perSecond(count, sinceMs) {
  return Math.round((count * 1000) / (performance.now() - sinceMs));
}

function exitWithUsage(problem) {
  const lines = [
    ...(problem === undefined ? [] : [problem]),
    'Usage: node bench/commands.mjs [VARIANT...] [--events 1000000] [--seconds 3] [--pause 3] [--port 7200]',
    ...Object.entries(VARIANTS).map(([name, { about }]) => `  ${name.padEnd(19)}${about}`),
  ];
  process.stderr.write(`${lines.join('\n')}\n`);
  process.exit(problem === undefined ? 0 : 2);
}

const TEXT = { type: 'string' };
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { events: TEXT, seconds: TEXT, pause: TEXT, port: TEXT, help: { type: 'boolean' } },
});
if (values.help) exitWithUsage();
const options = { seconds: 3, pause: 3, port: 7200 };
for (const [name, text] of Object.entries(values)) {
  options[name] = Number(text);
  if (!(options[name] > 0 || (name === 'pause' && text === '0'))) exitWithUsage(`--${name} must be a positive number`);
}
for (const name of positionals) if (!Object.hasOwn(VARIANTS, name)) exitWithUsage(`unknown variant "${name}"`);
for (const variant of positionals.length > 0 ? positionals : Object.keys(VARIANTS)) await run(variant, options);
