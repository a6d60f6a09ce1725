import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openEvent } from '../../support/fakes/consumer-group.ts';

test('an event cannot be queued while its acknowledgement is being committed', () => {
  const open = openEvent(7);
  for (const state of ['queued', 'leased', 'settling'] as const) open.moveTo(state);
  assert.throws(() => open.moveTo('queued'), {
    name: 'AssertionFailure',
    message: 'the delivery of event 7 cannot go from settling to queued',
  });
  assert.equal(open.state, 'settling');
});
