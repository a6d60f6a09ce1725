// Usage: npm run setup && node bench/erasure.mjs [--events 1000000] [--seconds 10] [--concurrency 64] [--nodes 3]
// Erases 20 scattered events and then a tenth of all events, while commands run on that stream and on a smaller one
// without erasures. Prints one JSON line per erasure, with the time to hide and to purge, the peak memory of the nodes
// (Linux only), and for each stream its rate of commands before the erasure and the share of it during and after the
// purge. Fails if an erased event is readable or another event is missing.
import assert from 'node:assert/strict';
import { randomBytes, randomInt } from 'node:crypto';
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
const aggregatesFor = (events) => 10 * Math.ceil(events / EVENTS_PER_AGGREGATE / 10);

/** Each aggregate's events are spread evenly over the log, and so are the tagged ones. */
async function fill({ client, aggregates }) {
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
async function commandsPerSecond(stream, finished) {
  const { client, aggregates, concurrency } = stream;
  let [count, isFinished] = [0, false];
  const startMs = performance.now();
  const work = async () => {
    for (; !isFinished; count++, stream.events++) {
      const namespace = `/customers/${5 * randomInt(aggregates / 5) + randomInt(1, 5)}`;
      await client.aggregate(namespace, 0, (sum) => sum + 1).change(() => [{ namespace, data: { note: 'changed' } }]);
    }
  };
  const rate = finished
    .then(() => (1000 * count) / (performance.now() - startMs))
    .finally(() => {
      isFinished = true;
    });
  return (await Promise.all([rate, ...Array.from({ length: concurrency }, work)]))[0];
}

function ratesOf(streams, finished = sleep(1000 * option('seconds'))) {
  return Promise.all(streams.map((stream) => commandsPerSecond(stream, finished)));
}

function peakMebibytes({ pid }) {
  const path = `/proc/${pid}/status`;
  return existsSync(path) ? Math.round(Number(/VmHWM:\s*(\d+)/.exec(readFileSync(path, 'utf8'))[1]) / 1024) : undefined;
}

async function measure(cluster, streams, selector) {
  const [{ client }] = streams;
  const before = await ratesOf(streams);
  const peakMiBBefore = cluster.children.map(peakMebibytes);
  const startMs = performance.now();
  const result = {};
  const erase = async () => {
    const erasure = await client.erase(selector);
    Object.assign(result, { events: erasure.events, hiddenMs: Math.round(performance.now() - startMs) });
    await erasure.purged();
    result.purgedMs = Math.round(performance.now() - startMs);
  };
  const during = await ratesOf(streams, erase());
  const peakMiB = cluster.children.map(peakMebibytes);
  const after = await ratesOf(streams);
  for await (const { id } of client.read(selector)) assert.fail(`event ${id} was not erased`);
  streams[0].events -= result.events;
  const [commands, otherStream] = before.map((rate, at) => ({
    perSecondBefore: Math.round(rate),
    ratioDuring: Number((during[at] / rate).toFixed(2)),
    ratioAfter: Number((after[at] / rate).toFixed(2)),
  }));
  print({ ...result, peakMiBBefore, peakMiB, commands, otherStream });
}

function streamOf(client, share) {
  const aggregates = aggregatesFor(share * option('events'));
  const concurrency = Math.ceil(share * option('concurrency'));
  return { client, aggregates, concurrency, events: aggregates * EVENTS_PER_AGGREGATE };
}

const cluster = await startCluster({ portBase: option('port'), size: option('nodes') });
const client = new FlotillaClient({ hosts: cluster.hosts });
const streams = [streamOf(client, 1), streamOf(client.forStream('other'), 0.1)];
try {
  await client.createStream('other');
  for (const stream of streams) await fill(stream);
  // The warm-up also lets the index finish the merges that follow the fill.
  await ratesOf(streams, sleep(4000 * option('seconds')));
  await measure(cluster, streams, { glob: '/customers/0' });
  await measure(cluster, streams, { tags: ['tenth'] });
  for (const stream of streams) {
    let events = 0;
    for await (const _ of stream.client.read()) events++;
    assert.equal(events, stream.events, 'the number of events that were not erased');
  }
} finally {
  for (const stream of streams) await stream.client.close();
  await cluster.stop();
}
