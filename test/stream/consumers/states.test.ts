import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { TRANSITIONS } from '../../../src/stream/consumers/delivery-state.js';
import { openEvent } from '../../support/fakes/consumer-group.js';

test('an event cannot be queued while its acknowledgement is being committed', () => {
  const open = openEvent(7);
  for (const state of ['queued', 'leased', 'settling'] as const) open.moveTo(state);
  assert.throws(() => open.moveTo('queued'), {
    name: 'AssertionFailure',
    message: 'the delivery of event 7 cannot go from settling to queued',
  });
  assert.equal(open.state, 'settling');
});

test('the manual lists exactly the allowed transitions', () => {
  const page = readFileSync(new URL('../../../docs/internals/delivery.md', import.meta.url), 'utf8');
  assert.deepEqual(
    [...page.matchAll(/^\| `(\w+)` \| `(\w+)` \|/gm)].map(([, from, to]) => [from, to]),
    Object.entries(TRANSITIONS).flatMap(([from, next]) => next.map((to) => [from, to])),
  );
});
