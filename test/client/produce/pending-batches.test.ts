import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError, LIMITS } from '../../../src/base/index.ts';
import { PendingCall } from '../../../src/client/produce/batch.ts';
import { PendingBatches } from '../../../src/client/produce/pending-batches.ts';

const RESPONSE_MS = 100;

function pendingWith(deadlineMs: number): { pending: PendingBatches; call: PendingCall } {
  const pending = new PendingBatches({ callsPerBatch: 10, onEmpty: () => undefined });
  const call = new PendingCall([{ namespace: '/a', data: Buffer.from('1') }], 10, deadlineMs);
  pending.add(call);
  return { pending, call };
}

/** Sends the next batch and simulates a definite rejection. Returns false if no batch could be sent. */
function sendAndReject(pending: PendingBatches, nowMs: number): boolean {
  const batch = pending.sendNext(nowMs, RESPONSE_MS);
  if (batch === undefined) return false;
  pending.answered(batch.requestId);
  return true;
}

test('a rejected batch is retried only while there is enough time for a response', () => {
  const { pending, call } = pendingWith(1000);
  assert.ok(sendAndReject(pending, 0));
  assert.ok(sendAndReject(pending, 899));
  assert.equal(sendAndReject(pending, 900), false, 'the last attempt would have an unknown outcome');
  const outcomes: (boolean | undefined)[] = [];
  call.outcome().catch(() => undefined);
  pending.expire(1000, (batch) => {
    outcomes.push(batch?.maybeProposed);
    return new FlotillaError('NO_LEADER', 'expired');
  });
  assert.deepEqual(outcomes, [false]);
});

test('a first attempt, or a retry after an unknown outcome, may be sent close to the deadline', () => {
  const { pending } = pendingWith(1000);
  const first = pending.sendNext(950, RESPONSE_MS);
  assert.ok(first !== undefined);
  pending.answered(first.requestId);
  first.maybeProposed = true;
  assert.ok(pending.sendNext(990, RESPONSE_MS) !== undefined);
});

test('a batch whose calls have all expired does not block later batches', () => {
  const { pending, call } = pendingWith(1000);
  assert.ok(sendAndReject(pending, 0));
  call.outcome().catch(() => undefined);
  pending.expire(1000, () => new FlotillaError('NO_LEADER', 'expired'));
  const later = new PendingCall([{ namespace: '/a', data: Buffer.from('2') }], 10, 2000);
  pending.add(later);
  assert.deepEqual(pending.sendNext(1001, RESPONSE_MS)?.waitingCalls, [later]);
});

test('rejects calls above the hard limit with TOO_MANY_REQUESTS until others complete', () => {
  const pending = new PendingBatches({ callsPerBatch: 10, onEmpty: () => undefined });
  const big = new PendingCall([], LIMITS.clientPendingBytes, 0);
  pending.add(big);
  assert.equal(pending.writable, false);
  assert.throws(
    () => pending.add(new PendingCall([], 1, 0)),
    (error) => error instanceof FlotillaError && error.code === 'TOO_MANY_REQUESTS',
  );
  pending.settled(big);
  assert.equal(pending.writable, true);
  pending.add(new PendingCall([], 1, 0));
  assert.equal(pending.isEmpty, false);
});

test('a call settles once and ignores a second result', async () => {
  const call = new PendingCall([], 1, 0);
  const outcome = call.outcome();
  assert.equal(call.settle(new FlotillaError('OUTCOME_UNKNOWN', 'first')), true);
  assert.equal(call.settle(new FlotillaError('NO_LEADER', 'second')), false);
  await assert.rejects(outcome, /first/);
});
