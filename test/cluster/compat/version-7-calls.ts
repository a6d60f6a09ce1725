/** Uses the calls that releases 0.5.0 and 0.6.0 added. Both have cluster version 7. */
import assert from 'node:assert/strict';
import type { defineEvents, FlotillaClient } from '../../../src/client/index.js';

/** `define` must be from the same release as the client. */
export async function useVersion7(client: FlotillaClient, define: typeof defineEvents): Promise<void> {
  await client.produce({ namespace: '/seats/7/booked', type: 'seats.booked' });
  await client.typed(define({ '/seats/{id}/booked': {} })).migrate();
  const events = define({ '/seats/{id}/booked': { tags: () => ({ row: 'a' }) } });
  const Row = events.aggregate({ tags: ['row'] }, { initial: () => 0, evolve: { '/seats/{id}/booked': (n) => n + 1 } });
  // The command asks the node for events that lack the tag.
  const row = client.typed(events).aggregate(Row, { row: 'a' });
  await assert.rejects(
    row.change(() => []),
    { message: /migrate/ },
  );
}

/** The client and the nodes must be of 0.6.0 or later. */
export async function useKeepOwner(client: FlotillaClient): Promise<void> {
  const schedule = client.recurring('kept');
  const event = { namespace: '/reports/due' };
  const change = { cron: '@monthly', event, keepOwner: true };
  // A plain `set` would create the schedule.
  await assert.rejects(schedule.set(change), { code: 'NOT_FOUND' });
  await schedule.set({ cron: '@yearly', event });
  assert.equal((await schedule.set(change)).cron, '@monthly');
  await schedule.delete();
}
