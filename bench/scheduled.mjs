// Usage: npm run setup && node bench/scheduled.mjs [--events 1000000] [--namespaces 1000000] [--due 5000] [--nodes 1]
// Measures the memory of pending scheduled events, compared with the same events unscheduled, and how late due events
// arrive while the others are pending. Prints one JSON line per figure. Memory is read from /proc.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';
import { print } from './slices.mjs';

const DEFAULTS = { events: 1_000_000, namespaces: 1_000_000, due: 5000, nodes: 1, port: 7200 };
const { values } = parseArgs({
  options: Object.fromEntries(Object.keys(DEFAULTS).map((name) => [name, { type: 'string' }])),
});
const option = (name) => Number(values[name] ?? DEFAULTS[name]);

const BATCH = 1000;
const HOUR_MS = 3_600_000;
/** The delivery times of the due events are spread over this interval. */
const SPREAD_MS = 5000;
const data = Buffer.alloc(100, 'x');

/** Scatters consecutive numbers over a range, so that the order of delivery differs from that of the log. */
const scatter = (number, range) => (number * 2_654_435_761) % range;

/** The resident memory of the largest node. */
function residentMb({ children }) {
  const kibibytes = children.map(({ pid }) => /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1]);
  return Math.round((Math.max(...kibibytes) * 1024) / 1e6);
}

async function fill(client, count, delayOf) {
  for (let sent = 0; sent < count; sent += BATCH) {
    const eventOf = (_, at) => ({
      namespace: `/jobs/${(sent + at) % option('namespaces')}`,
      data,
      delayMs: delayOf(sent + at),
    });
    await client.append(Array.from({ length: Math.min(BATCH, count - sent) }, eventOf));
  }
}

async function measureLateness(client, when) {
  const lateMs = [];
  const done = new AbortController();
  const group = client.group(when, { start: 'end', order: 'none' });
  await group.create();
  const handler = ({ event }) => {
    if (lateMs.push(Date.now() - event.deliverAt) === option('due')) done.abort();
  };
  await Promise.all([
    group.run(handler, { concurrency: 256, signal: done.signal }),
    fill(client, option('due'), (number) => 1000 + scatter(number, SPREAD_MS)),
  ]);
  lateMs.sort((left, right) => left - right);
  assert.ok(lateMs[0] >= 0, 'an event arrived early');
  const at = (share) => lateMs[Math.floor(share * (lateMs.length - 1))];
  print({ lateness: when, events: lateMs.length, medianMs: at(0.5), p99Ms: at(0.99), maxMs: at(1), expectedMs: 1000 });
}

async function kill(cluster) {
  await Promise.all(cluster.hosts.map((_, position) => cluster.kill(position, 'SIGKILL')));
}

async function measure(isScheduled) {
  const cluster = await startCluster({ portBase: option('port'), size: option('nodes') });
  const client = new FlotillaClient({ hosts: cluster.hosts });
  try {
    const emptyMb = residentMb(cluster);
    await fill(client, option('events'), (number) =>
      isScheduled ? HOUR_MS + scatter(number, 24 * HOUR_MS) : undefined,
    );
    // Let the index finish its merges.
    await sleep(5000);
    const loadedMb = residentMb(cluster);
    if (isScheduled) await measureLateness(client, 'loaded');
    await kill(cluster);
    for (const position of cluster.hosts.keys()) cluster.restart(position);
    await cluster.ready(0);
    await sleep(2000);
    const restartedMb = residentMb(cluster);
    if (isScheduled) await measureLateness(client, 'restarted');
    print({
      memory: isScheduled ? 'scheduled' : 'unscheduled',
      events: option('events'),
      emptyMb,
      loadedMb,
      restartedMb,
    });
    return { loadedMb, restartedMb };
  } finally {
    await client.close();
    await kill(cluster);
    await cluster.stop();
  }
}

const plain = await measure(false);
const scheduled = await measure(true);
print({
  memory: 'added by scheduling',
  loadedMb: scheduled.loadedMb - plain.loadedMb,
  restartedMb: scheduled.restartedMb - plain.restartedMb,
  expectedMb: 50,
});
