import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CallLimit } from '../../src/base/index.ts';

class Connection {
  isOpen = true;

  destroy(): void {
    this.isOpen = false;
  }
}

test('at the call limit, the busiest connection is refused and is closed when another needs a slot', () => {
  const limit = new CallLimit<Connection>(5);
  const [busy, other, third] = [new Connection(), new Connection(), new Connection()];
  assert.deepEqual(
    [busy, busy, busy, other, other].map((connection) => limit.begin(connection)),
    [true, true, true, true, true],
  );
  assert.equal(limit.begin(busy), false);
  assert.equal(limit.end(busy), false, 'the caller has other calls in flight');
  assert.equal(busy.isOpen, true);

  assert.equal(limit.begin(third), true);
  assert.deepEqual([busy.isOpen, other.isOpen], [false, true]);
  // The closed connection's calls were already released, so ending them later has no effect.
  for (let call = 0; call < 3; call++) assert.equal(limit.end(busy), false);
  assert.deepEqual([limit.begin(third), limit.begin(third)], [true, true]);
  assert.equal(limit.begin(third), false, 'five calls are in flight');
  limit.closed(third);
  assert.equal(limit.end(other), false);
  assert.equal(limit.end(other), true);
});
