// Usage: npm run setup && node bench/erasure.mjs [--events 1000000] [--seconds 10] [--concurrency 64] [--nodes 3]
// Erases 20 scattered events and then a tenth of all events, while commands run. For each erasure, prints one JSON line
// with the time to hide and to purge, the rate of commands during the purge relative to the rate before it, and the
// peak memory of the nodes (Linux only).
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';
import { print } from './slices.mjs';

const DEFAULTS = { events: 1_000_000, seconds: 10, concurrency: 64, nodes: 3, port: 7200 };
const { values } = parseArgs({
  options: Object.fromEntries(Object.keys(DEFAULTS).map((name) => [name, { type: 'string' }])),
});
const option = (name) => Number(values[name] ?? DEFAULTS[name]);

const BATCH = 500;
const EVENTS_PER_AGGREGATE = 20;
const aggregates = Math.floor(option('events') / EVENTS_PER_AGGREGATE);

/** Each aggregate's events are spread evenly over the log, and so are the tagged ones. */
async function fill(client) {
  const total = aggregates * EVENTS_PER_AGGREGATE;
  for (let first = 0; first < total; first += BATCH) {
    const events = Array.from({ length: Math.min(BATCH, total - first) }, (_, at) => ({
      namespace: `/customers/${(first + at) % aggregates}`,
      tags: (first + at) % 10 === 5 ? ['tenth'] : [],
      data: { note: randomBytes(50).toString('hex') },
    }));
    await client.append(events);
  }
}

/** Runs commands on aggregates that are never erased, until `finished` resolves. Returns their rate. */
async function commandsPerSecond(client, finished) {
  let [count, isFinished] = [0, false];
  const startMs = performance.now();
  const work = async () => {
    for (; !isFinished; count++) {
      const namespace = `/customers/${10 * Math.floor((Math.random() * aggregates) / 10) + 1}`;
      await client.aggregate(namespace, 0, (sum) => sum + 1).change(() => [{ namespace, data: { note: 'changed' } }]);
    }
  };
  const rate = finished
    .then(() => (1000 * count) / (performance.now() - startMs))
    .finally(() => {
      isFinished = true;
    });
  return (await Promise.all([rate, ...Array.from({ length: option('concurrency') }, work)]))[0];
}

function peakMebibytes({ pid }) {
  const path = `/proc/${pid}/status`;
  return existsSync(path) ? Math.round(Number(/VmHWM:\s*(\d+)/.exec(readFileSync(path, 'utf8'))[1]) / 1024) : undefined;
}

async function measure(cluster, client, selector) {
  const before = await commandsPerSecond(client, sleep(1000 * option('seconds')));
  const peakMiBBefore = cluster.children.map(peakMebibytes);
  const startMs = performance.now();
  const result = {};
  const erase = async () => {
    const erasure = await client.erase(selector);
    Object.assign(result, { events: erasure.events, hiddenMs: Math.round(performance.now() - startMs) });
    await erasure.purged();
    result.purgedMs = Math.round(performance.now() - startMs);
  };
  const during = await commandsPerSecond(client, erase());
  for await (const { id } of client.read(selector)) assert.fail(`event ${id} was not erased`);
  const commandRatio = Number((during / before).toFixed(2));
  const peakMiB = cluster.children.map(peakMebibytes);
  print({ ...result, commandsPerSecond: Math.round(during), commandRatio, peakMiBBefore, peakMiB });
}

const cluster = await startCluster({ portBase: option('port'), size: option('nodes') });
const client = new FlotillaClient({ hosts: cluster.hosts });
try {
  await fill(client);
  // A warm-up, which also lets the index catch up.
  await commandsPerSecond(client, sleep(1000 * option('seconds')));
  await measure(cluster, client, { glob: '/customers/0' });
  await measure(cluster, client, { tags: ['tenth'] });
} finally {
  await client.close();
  await cluster.stop();
}
