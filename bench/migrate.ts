/**
 * Imports events, and then adds a tag to all of them with `migrate()`. Prints one JSON line with both durations and the
 * peak memory, and one that compares loads by the added tag with loads from a stream that always had the tag.
 */

import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import * as v from 'valibot';
import type * as Client from '../src/client/index.ts';
import { builtClient } from './harness/built-client.ts';
import { startCluster } from './harness/cluster.ts';
import { median, print } from './harness/figures.ts';
import { afterSeconds, alternate, repeat, times } from './harness/load.ts';
import { count, defineBenchmark, type Settings, seconds } from './harness/options.ts';

const BATCH = 1000;
const EVENTS_PER_TAG = 20;
const OPTIONS = {
  events: count('events in the stream', 1_000_000, BATCH),
  seconds: seconds('the duration of one measurement of loads', 1),
  inFlight: count('loads in flight', 16),
  nodes: count('nodes in the cluster', 3),
};

export const benchmark = defineBenchmark('Adding a tag to stored events', OPTIONS, run);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  const { events, inFlight, checkout } = settings;
  const { defineEvents } = builtClient(checkout);
  const data = v.object({ customer: v.number(), cents: v.number(), note: v.string() });
  const definitions = defineEvents({
    '/orders/{id}/placed': { data, tags: (event) => ({ customer: event.data.customer }) },
  });
  await using cluster = await startCluster(settings);
  const peaks = () => cluster.nodes.map((node) => node.peakMiB());
  const client = cluster.connect();
  await client.createStream('original');
  await using original = client.forStream('original');
  const importMs = await timeOf(() => fill(client, events, false));
  const peakMiBBefore = peaks();
  const migrateMs = await timeOf(() => client.typed(definitions).migrate());
  print({ events, importMs, migrateMs, ratio: migrateMs / importMs, peakMiBBefore, peakMiB: peaks() });

  // A smaller stream keeps the run short, and can only favor the original tags.
  const originalEvents = BATCH * Math.ceil(events / BATCH / 4);
  await fill(original, originalEvents, true);
  const rateOf = async (side: Client.FlotillaClient): Promise<number> => {
    const load = async () => {
      const tags = [`customer:${randomInt((side === client ? events : originalEvents) / EVENTS_PER_TAG)}`];
      assert.equal(await side.aggregate({ tags }, 0, (sum) => sum + 1).read(), EVENTS_PER_TAG);
    };
    return (await repeat(load, inFlight, afterSeconds(settings.seconds))).perSecond;
  };
  // The first rounds warm up, and let the index finish its merges.
  const rates = (await alternate([client, original], 6, rateOf)).slice(3);
  print({
    addedPerSecond: median(rates.map(([added]) => added)),
    originalPerSecond: median(rates.map(([, other]) => other)),
    ratio: median(rates.map(([added, other]) => added / other)),
  });
}

/** Spreads each customer's events evenly over the log, and waits until they can be found. */
async function fill(client: Client.FlotillaClient, events: number, hasTags: boolean): Promise<void> {
  const eventAt = (at: number) => {
    const customer = at % (events / EVENTS_PER_TAG);
    const data = { customer, cents: at % 9973, note: 'Please leave the parcel with the neighbour' };
    return {
      namespace: `/orders/${at}/placed`,
      type: 'orders.placed',
      tags: hasTags ? [`customer:${customer}`] : [],
      data,
    };
  };
  let next = 0;
  const send = async () => {
    while (next < events) await client.append(times(BATCH, () => eventAt(next++)));
  };
  await Promise.all(times(4, send));
  assert.equal(await client.aggregate(`/orders/${events - 1}`, 0, (sum) => sum + 1).read(), 1);
}

async function timeOf(operation: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await operation();
  return performance.now() - startMs;
}
