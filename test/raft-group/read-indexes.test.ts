import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ReadIndexes } from '../../src/raft-group/requests/read-indexes.js';

test('a follower overlaps a few requests, and a response covers only the reads that preceded its request', async () => {
  const sent: number[] = [];
  const parts = {
    clock: { nowMs: () => 0 },
    deadlines: { add: () => ({ set: () => undefined }) },
    core: { role: 'follower', readIndex: (id: number) => sent.push(id) },
    inbox: { post: (take: () => void) => take() },
  };
  const reads = new ReadIndexes(parts, 10);
  const indexes: number[] = [];
  for (let at = 0; at < 5; at++) void reads.confirm().then((index) => indexes.push(index));
  assert.deepEqual(sent, [11, 12, 13]);
  // The first two are for another process, and the response to request 11 is late.
  for (const id of [10, 14, 12, 11, 13, 13, 14]) reads.settled(id, 100 + id);
  await nextTurn();
  assert.deepEqual(indexes, [112, 112, 113, 114, 114]);
  assert.deepEqual(sent, [11, 12, 13, 14]);
});
