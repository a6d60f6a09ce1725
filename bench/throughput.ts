/**
 * One client appends 128-byte events to three replicas: with 1, 16 and 2,000 in flight, and then in batches of 64 KiB.
 * Finally it reads them all.
 *
 * The warm-up appends one event at a time. Until it ends, V8 interprets much of the nodes' code, and a single append
 * takes two to three times as long.
 */
import assert from 'node:assert/strict';
import { startCluster } from './harness/cluster.ts';
import { median, print, quantile } from './harness/figures.ts';
import { afterCalls, afterSeconds, type IsOver, repeat } from './harness/load.ts';
import { choice, count, defineBenchmark, type Settings, seconds } from './harness/options.ts';
import { BATCH_EVENTS, plainEvents, randomPayloads } from './harness/payloads.ts';

const OPTIONS = {
  payload: { ...choice('the bytes of an event', ['repeated', 'random']), fallback: 'repeated' },
  seconds: seconds('the duration of a light load; heavy loads take twice as long', 3),
  warmUpEntries: count('log entries before the first measurement', 6000),
};

export const benchmark = defineBenchmark('Appends and sequential reads', OPTIONS, run);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  const event = plainEvents(settings.payload === 'random' ? randomPayloads(128) : undefined);
  await using cluster = await startCluster(settings);
  const client = cluster.connect();
  let produced = 0;
  const measure = async (label: string, inFlight: number, isOver: IsOver, length = 1): Promise<void> => {
    const call = () => (length === 1 ? client.produce(event()) : client.append(Array.from({ length }, event)));
    const { completed, perSecond, latenciesMs } = await repeat(call, inFlight, isOver);
    produced += completed * length;
    const latency = { p50Ms: median(latenciesMs), p99Ms: quantile(latenciesMs, 0.99) };
    print({ flotilla: label, inFlight, eventsPerSecond: perSecond * length, ...latency });
  };
  await measure('warm-up', 1, afterCalls(settings.warmUpEntries));
  await measure('await produce(one event)', 1, afterSeconds(settings.seconds));
  await measure('await produce(one event)', 16, afterSeconds(settings.seconds));
  await measure('await produce(one event)', 2000, afterSeconds(2 * settings.seconds));
  await measure('batches of 64 KiB', 8, afterSeconds(2 * settings.seconds), BATCH_EVENTS);

  let seen = 0;
  const startMs = performance.now();
  for await (const events of client.readBatches({ consistency: 'confirmed' })) seen += events.length;
  assert.equal(seen, produced);
  print({ flotilla: 'consume', consumedPerSecond: (1000 * seen) / (performance.now() - startMs) });
}
