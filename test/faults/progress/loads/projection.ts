import assert from 'node:assert/strict';
import type { Event } from '../../../../src/client/index.ts';
import { sentMsOf } from '../progress.ts';
import type { LoadContext, Verify } from './load.ts';

/** An active and a standby instance. They may repeat events, but must first see each one in order. */
export function projection({ clients, progress }: LoadContext): Verify {
  const seen = new Set<string>();
  const projected = progress.track('projection');
  const handle = (events: Event[]): void => {
    for (const event of events) {
      seen.add(event.id);
      projected(sentMsOf(event));
    }
  };
  const onError = (error: unknown): void => progress.tolerate('projection', error);
  const options = { glob: '/ordered/*' };
  for (const client of clients) void client.projection('view', options).run(handle, { onError });
  return async (events) => {
    await clients[0].projection('view', options).waitFor();
    const expected = events.filter(({ namespace }) => namespace.startsWith('/ordered/')).map(({ id }) => id);
    assert.deepEqual([...seen], expected);
  };
}
