import assert from 'node:assert/strict';
import { test } from 'node:test';
import { logIndex } from '../../src/base/index.ts';
import { Progress } from '../../src/raft/progress.ts';

const WINDOW = { bytes: 1000, messages: 3 };

function replicating(matchIndex: number): Progress {
  const progress = new Progress(logIndex(matchIndex + 1), 0, true);
  progress.acknowledged(logIndex(matchIndex), 0);
  return progress;
}

test('the probe state sends one append and waits for its response', () => {
  const progress = new Progress(logIndex(5), 0, true);
  assert.equal(progress.mayAppend(WINDOW), true);
  progress.sent(logIndex(9), 100, 0);
  assert.equal(progress.mayAppend(WINDOW), false);
  assert.equal(progress.nextIndex, 5, 'entries sent in a probe may not match');
  progress.acknowledged(logIndex(9), 1);
  assert.equal(progress.state, 'replicate');
  assert.equal(progress.matchIndex, 9);
  assert.equal(progress.nextIndex, 10);
});

test('the replicate state pipelines appends up to the window', () => {
  const byMessages = replicating(0);
  for (const index of [1, 2, 3]) {
    assert.equal(byMessages.mayAppend(WINDOW), true);
    byMessages.sent(logIndex(index), 10, 0);
  }
  assert.equal(byMessages.nextIndex, 4);
  assert.equal(byMessages.mayAppend(WINDOW), false);
  byMessages.acknowledged(logIndex(2), 1);
  assert.equal(byMessages.mayAppend(WINDOW), true);

  const byBytes = replicating(0);
  byBytes.sent(logIndex(1), 1000, 0);
  assert.equal(byBytes.mayAppend(WINDOW), false);
  byBytes.acknowledged(logIndex(1), 1);
  assert.equal(byBytes.mayAppend(WINDOW), true);
});

test('no append is sent over a closed link', () => {
  const progress = replicating(4);
  progress.linkOpen = false;
  assert.equal(progress.mayAppend(WINDOW), false);
});

test('matchIndex never decreases', () => {
  const progress = replicating(8);
  progress.acknowledged(logIndex(5), 1);
  assert.equal(progress.matchIndex, 8);
  progress.restart();
  assert.equal(progress.matchIndex, 8);
  assert.equal(progress.nextIndex, 9);
  progress.probeFrom(logIndex(2));
  assert.equal(progress.nextIndex, 9, 'matched entries are not resent');
});

test('an acknowledgement beyond the last sent entry advances nextIndex', () => {
  const progress = replicating(3);
  progress.acknowledged(logIndex(7), 1);
  assert.equal(progress.nextIndex, 8);
});

test('rejections of outdated appends are ignored', () => {
  const probing = new Progress(logIndex(6), 0, true);
  assert.equal(probing.isCurrentRejection(logIndex(5)), true);
  assert.equal(probing.isCurrentRejection(logIndex(8)), false);
  const streaming = replicating(5);
  assert.equal(streaming.isCurrentRejection(logIndex(5)), false);
  assert.equal(streaming.isCurrentRejection(logIndex(6)), true);
});

const TIMING = { heartbeatIntervalMs: 100, electionTimeoutMs: 1000 };

test('a probe is overdue at every check once a heartbeat interval has passed without a response', () => {
  const probing = new Progress(logIndex(6), 0, true);
  assert.equal(probing.takeOverdue(201, TIMING), false);
  probing.sent(logIndex(6), 10, 100);
  assert.deepEqual(
    [200, 201, 202].map((nowMs) => probing.takeOverdue(nowMs, TIMING)),
    [false, true, true],
  );
});

test('unacknowledged appends are overdue after a heartbeat interval, then every half election timeout', () => {
  const streaming = replicating(5);
  const overdue = (...timesMs: number[]): number[] => timesMs.filter((ms) => streaming.takeOverdue(ms, TIMING));
  streaming.sent(logIndex(6), 10, 100);
  streaming.sent(logIndex(7), 10, 150);
  assert.deepEqual(overdue(200, 201, 301, 701, 702), [201, 702]);
  streaming.acknowledged(logIndex(6), 1500);
  assert.deepEqual(overdue(1600, 1601), [1601], 'progress resets the timer');
  streaming.acknowledged(logIndex(7), 2100);
  assert.deepEqual(overdue(9000), []);
  streaming.sent(logIndex(8), 10, 9000);
  assert.deepEqual(overdue(9100), [], 'idle time does not count');
});

test('a snapshot transfer is abandoned if the follower stops responding', () => {
  const progress = replicating(5);
  progress.snapshotStarted(logIndex(9), 100);
  progress.restartStalledSnapshot(100);
  assert.equal(progress.isReceivingSnapshot(logIndex(9)), true);
  progress.snapshotProgressed(200);
  progress.restartStalledSnapshot(200);
  assert.equal(progress.isReceivingSnapshot(logIndex(9)), true);
  progress.restartStalledSnapshot(201);
  assert.equal(progress.isReceivingSnapshot(logIndex(9)), false);
});
