import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../../src/client/index.ts';

/** Whether retention has deleted an event. */
export function isRemoved(client: FlotillaClient, id: string): Promise<boolean> {
  return client.get(id).then(
    () => false,
    (error) => error.code === 'POSITION_REMOVED' || assert.fail(error),
  );
}
