// Usage: npm run setup && node bench/snapshots.mjs [--events 10000] [--aggregates 50] [--loads 500] [--nodes 3]
// Measures the time to load long aggregates with and without snapshots, against aggregates of 25 events. Each long
// aggregate has 25 events after its snapshot, which is the average for the default interval. Prints one JSON line per
// case.
import assert from 'node:assert/strict';
import { parseArgs } from 'node:util';
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';
import { print } from './slices.mjs';

const DEFAULTS = { events: 10_000, aggregates: 50, loads: 500, nodes: 3, port: 7200 };
const { values } = parseArgs({
  options: Object.fromEntries(Object.keys(DEFAULTS).map((name) => [name, { type: 'string' }])),
});
const option = (name) => Number(values[name] ?? DEFAULTS[name]);

const SHORT = 25;
const snapshot = { name: 'count', version: 1 };
const data = { amount: 1, note: 'x'.repeat(100) };
const numbers = Array.from({ length: option('aggregates') }, (_, number) => number);

/** Appends `count` events to each aggregate of a kind, `perBatch` of them at a time. */
async function fill(client, kind, count, perBatch) {
  const round = numbers.map((number) => ({ namespace: `/${kind}/${number}`, data }));
  for (let done = 0; done < count; done += perBatch)
    await client.append(Array.from({ length: Math.min(perBatch, count - done) }, () => round).flat());
}

function load(client, kind, number, options) {
  const evolve = ({ total }, event) => ({ total: total + event.value().amount });
  return client.aggregate(`/${kind}/${number % numbers.length}`, { total: 0 }, evolve, options).read();
}

/** Alternates between the cases, so that noise affects them equally. The first half of the loads is a warm-up. */
async function measure(client, cases, loads) {
  const samples = cases.map(() => []);
  for (let number = 0; number < 2 * loads; number++)
    for (const [at, { kind, options }] of cases.entries()) {
      const startMs = performance.now();
      const { total } = await load(client, kind, number, options);
      if (number >= loads) samples[at].push(performance.now() - startMs);
      assert.equal(total, kind === 'short' ? SHORT : option('events'));
    }
  for (const [at, { kind, options }] of cases.entries()) {
    const sorted = samples[at].sort((left, right) => left - right);
    const quantile = (share) => Number(sorted[Math.floor(share * sorted.length)].toFixed(2));
    print({ aggregate: kind, snapshots: options !== undefined, medianMs: quantile(0.5), p99Ms: quantile(0.99) });
  }
}

const cluster = await startCluster({ portBase: option('port'), size: option('nodes') });
const client = new FlotillaClient({ hosts: cluster.hosts });
try {
  await fill(client, 'long', option('events') - SHORT, 10);
  for (const number of numbers) await load(client, 'long', number, { snapshot });
  for (const kind of ['long', 'short']) await fill(client, kind, SHORT, 1);
  const options = { snapshot };
  await measure(client, [{ kind: 'short' }, { kind: 'short', options }, { kind: 'long', options }], option('loads'));
  await measure(client, [{ kind: 'long' }], Math.ceil(option('loads') / 20));
} finally {
  await client.close();
  await cluster.stop();
}
