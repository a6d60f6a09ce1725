import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ReadIndexes } from '../../src/raft-group/requests/read-indexes.ts';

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

test('a read waits for an election, but not once the leader has been missing for long', async () => {
  let [nowMs, dueMs, fire] = [0, 0, (): void => undefined];
  const core = { role: 'follower', leader: undefined as number | undefined, readIndex: () => undefined };
  const add = (onDue: () => void) => {
    fire = onDue;
    return { set: (atMs: number) => (dueMs = atMs) };
  };
  const parts = { clock: { nowMs: () => nowMs }, deadlines: { add }, core, inbox: { post: () => undefined } };
  const reads = new ReadIndexes(parts, 10);
  const waitMs = async (electionWaitMs?: number): Promise<number> => {
    const startMs = nowMs;
    let code: string | undefined;
    reads.confirm(electionWaitMs).catch((error) => (code = error.code));
    for (; code === undefined; await nextTurn()) {
      nowMs = dueMs;
      fire();
    }
    assert.equal(code, 'NO_LEADER');
    return nowMs - startMs;
  };
  assert.deepEqual([await waitMs(400), await waitMs(), await waitMs(400)], [400, 2000, 0]);
  for (core.leader of [2, undefined]) reads.leaderChanged();
  assert.equal(await waitMs(400), 400);
});
