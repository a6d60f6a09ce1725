/** Uses the call that release 0.5.0 added. */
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
