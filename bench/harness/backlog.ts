/** The work of a consumer group: 128-byte events in 10,000 namespaces. */
import assert from 'node:assert/strict';
import type { ConsumerGroup, Delivery, FlotillaClient } from '../../src/client/index.ts';
import { times } from './load.ts';
import { REPEATED } from './payloads.ts';

export const BACKLOG_BATCH_EVENTS = 500;
const NAMESPACES = 10_000;
/** The number of events that one consumer handles at once. */
const CONCURRENCY = 500;

export async function fillBacklog(client: FlotillaClient, events: number): Promise<void> {
  for (let first = 0; first < events; first += BACKLOG_BATCH_EVENTS)
    await client.append(
      times(BACKLOG_BATCH_EVENTS, (at) => ({ namespace: `/orders/${(first + at) % NAMESPACES}`, data: REPEATED })),
    );
}

/** Resolves with the number of deliveries, once the acknowledgements of all events are committed. */
export async function drainBacklog(group: ConsumerGroup, consumers: number, events: number): Promise<number> {
  const stop = new AbortController();
  let seen = 0;
  const handler = ({ event }: Delivery): void => {
    if (event.data.length === REPEATED.length && ++seen === events) stop.abort();
  };
  await Promise.all(times(consumers, () => group.run(handler, { concurrency: CONCURRENCY, signal: stop.signal })));
  assert.equal((await group.info()).acknowledged, events);
  return seen;
}
