import assert from 'node:assert/strict';
import { test } from 'node:test';
import { groupId, LIMITS } from '../../src/base/index.ts';
import { Campaigns } from '../../src/raft-group/host/campaigns.ts';

const ids = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, at) => groupId(from + at));

/** Fills all campaign slots and queues three more Raft groups. */
function crowded() {
  const campaigns = new Campaigns();
  const begun: number[] = [];
  const begin = (group: number): void =>
    campaigns.tick(groupId(group), true, () => {
      begun.push(group);
      return true;
    });
  for (const group of ids(1, LIMITS.campaigns + 3)) begin(group);
  return { campaigns, begun, begin };
}

test('limits concurrent campaigns, and starts the next one when one ends', () => {
  const { campaigns, begun } = crowded();
  assert.deepEqual(begun, ids(1, LIMITS.campaigns));
  campaigns.end(groupId(2));
  campaigns.end(groupId(2));
  assert.deepEqual(begun, ids(1, LIMITS.campaigns + 1));
});

test('a Raft group whose campaign failed goes to the back of the queue', () => {
  const { begun, begin } = crowded();
  for (let failed = 1; failed <= 4; failed++) begin(1);
  const last = LIMITS.campaigns + 3;
  assert.deepEqual(begun, ids(1, LIMITS.campaigns + 1), 'it does not campaign meanwhile');
  for (const group of [2, 3, 4]) begin(group);
  assert.deepEqual(begun.slice(LIMITS.campaigns), [last - 2, last - 1, last, 1]);
});

test('skips a queued Raft group that has stopped', () => {
  const { campaigns, begun } = crowded();
  campaigns.tick(groupId(100), true, () => false);
  campaigns.tick(groupId(101), true, () => begun.push(101) > 0);
  for (const group of ids(1, 4)) campaigns.end(group);
  assert.deepEqual(begun.slice(-2), [LIMITS.campaigns + 3, 101]);
});

test('handles a long queue of campaigns that end immediately without overflowing the stack', () => {
  const { campaigns } = crowded();
  let ended = 0;
  for (const group of ids(100, 20_000))
    campaigns.tick(group, true, () => {
      ended++;
      campaigns.end(group);
      return true;
    });
  campaigns.end(groupId(1));
  campaigns.end(groupId(2));
  assert.equal(ended, 0);
  for (const group of ids(3, 4)) campaigns.end(group);
  assert.equal(ended, 19_901);
});
