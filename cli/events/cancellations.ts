import type { Event, FlotillaClient } from '../../src/client/index.ts';

const CONCURRENT_CALLS = 16;

/** Returns the events of a batch whose scheduled delivery was cancelled. Each scheduled event costs a call. */
export async function cancelledAmong(client: FlotillaClient, events: readonly Event[]): Promise<Set<Event>> {
  const scheduled = events.filter(({ deliverAt, timestamp }) => deliverAt !== undefined && deliverAt > timestamp);
  const cancelled = new Set<Event>();
  for (let start = 0; start < scheduled.length; start += CONCURRENT_CALLS)
    await Promise.all(
      scheduled.slice(start, start + CONCURRENT_CALLS).map(async (event) => {
        if ((await client.scheduledState(event.id)) === 'cancelled') cancelled.add(event);
      }),
    );
  return cancelled;
}
