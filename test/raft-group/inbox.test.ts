import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Inbox } from '../../src/raft-group/inbox.ts';

/** Returns an open inbox that records its turns and failures in order. */
function opened(): { readonly inbox: Inbox; readonly seen: string[]; readonly failures: unknown[] } {
  const inbox = new Inbox();
  const seen: string[] = [];
  const failures: unknown[] = [];
  inbox.open({ turn: () => void seen.push('turn'), failed: (error) => failures.push(error) });
  return { inbox, seen, failures };
}

test("runs the inbox's callback after each input, and queues an input posted during another", () => {
  const { inbox, seen } = opened();
  inbox.post(() => {
    seen.push('first');
    inbox.post(() => seen.push('second'));
    seen.push('rest of the first');
  });
  inbox.post();
  assert.deepEqual(seen, ['first', 'rest of the first', 'turn', 'second', 'turn', 'turn']);
});

test('the first failure is reported once and discards queued inputs', () => {
  const { inbox, seen, failures } = opened();
  const failure = new Error('a broken invariant');
  inbox.post(() => {
    inbox.post(() => seen.push('waited'));
    throw failure;
  });
  inbox.fail(new Error('another one'));
  assert.deepEqual([seen, failures], [[], [failure]]);
});

test('closing the inbox discards queued inputs and makes post return false', () => {
  const { inbox, seen } = opened();
  inbox.post(() => {
    inbox.post(() => seen.push('waited'));
    inbox.close();
  });
  assert.equal(inbox.post(), false);
  assert.deepEqual(seen, []);
});
