// Usage: npm run setup && node bench/large-log.mjs [MILLIONS] [-- SERVER ARGUMENTS]
// Fills one node with a long log of varied 128-byte JSON events, in batches of 64 KiB, and measures:
// - the append rate at the start and at the end
// - the time until it is ready again after SIGTERM and after SIGKILL
// - reads of all events, of the newest ten, from a given time and by id
// - the time to delete half of the log, compared with `rm` on a copy, because file systems differ widely
// - the peak memory of each step
// Prints JSON lines, and removes the data directory afterwards.
import { execFile } from 'node:child_process';
import { randomInt, randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { mkdir, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';
import { print } from './slices.mjs';

const PORT = 7300;
const MILLION = 1_000_000;
const BATCH_EVENTS = 480;
const IN_FLIGHT = 8;

const separator = process.argv.indexOf('--');
const millions = Number(process.argv[2] ?? 10);
const serverArguments = separator < 0 ? [] : process.argv.slice(separator + 1);

const cluster = await startCluster({ portBase: PORT, size: 1, serverArguments });
const { directory } = cluster;
const SEGMENTS = join(directory, 'node-1', 'groups', '1', 'segments');
const ORDERS = Array.from({ length: 100_000 }, order);
const NAMESPACES = Array.from({ length: 100 }, (_, n) => `/s/a/${n}`);
const run = promisify(execFile);
const secondsSince = (start) => Number(((performance.now() - start) / 1000).toFixed(2));
const client = new FlotillaClient({ hosts: cluster.hosts });

/** The peak memory since it was last printed. */
let peak = {};
const sampling = setInterval(() => sample(), 25);
let produced = 0;
/** The time at which each million events was reached, starting with zero. */
const atMillions = [Date.now()];

try {
  const speeds = [];
  for (let million = 1; million <= millions; million++) {
    speeds.push(await produceMillion());
    atMillions.push(Date.now());
    print({ event: 'produced', millions: million, perSecond: speeds.at(-1), ...peakMemory() });
  }
  print({
    event: 'produce speed',
    first: speeds[0],
    last: speeds.at(-1),
    ratio: Number((speeds.at(-1) / speeds[0]).toFixed(2)),
  });
  for (const signal of ['SIGTERM', 'SIGKILL']) {
    await cluster.kill(0, signal);
    const begun = performance.now();
    cluster.restart(0);
    await cluster.ready(0);
    const readySeconds = secondsSince(begun);
    print({ event: `restarted after ${signal}`, readySeconds, ...peakMemory() });
  }
  await timed('newest ten, backwards', () => take(10, { backwards: true }));
  await timed('ten from the middle, by time', () => take(10, { since: atMillions[Math.floor(millions / 2)] ?? 0 }));
  await timed('ten from the middle, by id', () => take(10, { startAfter: `${Math.floor(produced / 2)}.1` }));
  for (let place = 1; place <= 5; place++)
    await timed('one event', () => client.get(`${Math.floor((produced * place) / 7)}.1`));
  await readAll('all');
  await readAll('all, again');
  await readAll('all, backwards', { backwards: true });
  await dropHalf();
} finally {
  clearInterval(sampling);
  await client.close();
  await cluster.stop();
}

async function produceMillion() {
  const goal = produced + MILLION;
  const begun = performance.now();
  const before = produced;
  await Promise.all(
    Array.from({ length: IN_FLIGHT }, async () => {
      while (produced < goal) {
        const first = produced;
        produced += BATCH_EVENTS;
        const events = Array.from({ length: BATCH_EVENTS }, (_, n) => ({
          namespace: NAMESPACES[(first + n) % 100],
          data: ORDERS[(first + n) % ORDERS.length],
        }));
        await client.append(events);
      }
    }),
  );
  return Math.round((produced - before) / ((performance.now() - begun) / 1000));
}

/** Returns an event with random ids and low-cardinality fields, which compresses about as well as typical events. */
function order() {
  const id = randomUUID();
  const fields = {
    order: id,
    customer: randomInt(1e6),
    sku: `A-${randomInt(1e4)}`,
    quantity: 1 + randomInt(9),
    status: 'placed',
  };
  return Buffer.from(JSON.stringify(fields).padEnd(128));
}

async function take(limit, options) {
  let seen = 0;
  for await (const _event of client.read({ ...options, limit })) seen++;
  if (seen !== limit) throw new Error(`received ${seen} of ${limit} events`);
}

async function timed(what, action) {
  const begun = performance.now();
  await action();
  print({ event: what, ms: Math.round(performance.now() - begun), ...peakMemory() });
}

async function readAll(what, options = {}) {
  const begun = performance.now();
  let seen = 0;
  for await (const events of client.readBatches(options)) seen += events.length;
  if (seen !== produced) throw new Error(`received ${seen} of ${produced} events`);
  const seconds = secondsSince(begun);
  print({ event: `read ${what}`, seconds, perSecond: Math.round(seen / seconds), ...peakMemory() });
}

/** Deletes half of the events, and measures the time until their segment directories are gone. */
async function dropHalf() {
  const before = await diskBytes();
  const copy = await copyHalf();
  const segments = await segmentCount();
  const begun = performance.now();
  await client.setStream({ maxEvents: Math.floor(produced / 2) });
  const answeredMs = Math.round(performance.now() - begun);
  while ((await segmentCount()) > segments / 2 + 2) await sleep(5);
  const freedMs = Math.round(performance.now() - begun);
  const plain = performance.now();
  await run('rm', ['-rf', copy]);
  const plainRmMs = Math.round(performance.now() - plain);
  const mebibytes = (bytes) => Math.round(bytes / 2 ** 20);
  print({
    event: 'half deleted',
    answeredMs,
    freedMs,
    plainRmMs,
    beforeMiB: mebibytes(before),
    afterMiB: mebibytes(await diskBytes()),
  });
}

/** Copies the older half of the segments, and returns the copy's path. */
async function copyHalf() {
  const names = (await readdir(SEGMENTS)).sort();
  const copy = join(directory, 'copy');
  await mkdir(copy);
  await run('cp', ['-r', ...names.slice(0, names.length / 2).map((name) => join(SEGMENTS, name)), copy]);
  await run('sync');
  return copy;
}

/** Includes segments that are being deleted. */
async function segmentCount() {
  return (await readdir(SEGMENTS)).length;
}

async function diskBytes() {
  const { stdout } = await run('du', ['-sb', directory]).catch((error) => error);
  return Number(stdout.split('\t')[0]);
}

function sample() {
  const now = memory();
  if (!(peak.residentMiB >= now.residentMiB)) peak = now;
}

function peakMemory() {
  sample();
  const most = peak;
  peak = {};
  return most;
}

/**
 * Returns the server's memory usage, if /proc is available. `mappedMiB` counts file pages, which the kernel can
 * reclaim.
 */
function memory() {
  try {
    const status = readFileSync(`/proc/${cluster.children[0].pid}/status`, 'utf8');
    const of = (name) => Math.round(Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(status)?.[1]) / 1024);
    return { residentMiB: of('VmRSS'), anonymousMiB: of('RssAnon'), mappedMiB: of('RssFile') };
  } catch {
    return {};
  }
}
