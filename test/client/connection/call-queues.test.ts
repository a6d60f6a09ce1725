import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { consecutive, FlotillaError, LIMITS } from '../../../src/base/index.ts';
import { CallQueues } from '../../../src/client/connection/call-queues.ts';
import { gate } from '../../cluster/workers/jobs.ts';

const TERMS = { key: 'cancel', timeoutMs: 1000, signal: undefined };
const SLOTS = LIMITS.clientUnaryCalls;

test('a call waits for a slot, and its timeout starts at the last answer', async ({ mock }) => {
  let [nowMs, running, most] = [0, 0, 0];
  mock.method(performance, 'now', () => nowMs);
  const queues = new CallQueues();
  const call = async (startMs = nowMs): Promise<number> => {
    const usedMs = nowMs - startMs;
    most = Math.max(most, ++running);
    await setImmediate();
    [nowMs, running] = [nowMs + 100, running - 1];
    return usedMs;
  };
  const used = await Promise.all(consecutive(0, 1000).map(() => queues.run(TERMS, call)));
  assert.deepEqual([most, new Set(used)], [SLOTS, new Set([0])]);
});

test('waiting calls end unsent if they are aborted or get no answer, and delay no other key', async ({ mock }) => {
  let [nowMs, sent] = [0, 0];
  mock.method(performance, 'now', () => nowMs);
  const [queues, { opened, open }, abort] = [new CallQueues(), gate(), new AbortController()];
  const hang = async (): Promise<never> => {
    sent++;
    await opened;
    throw new FlotillaError('OUTCOME_UNKNOWN', 'no response');
  };
  const calls = consecutive(0, 3 * SLOTS).map(() => queues.run(TERMS, hang).catch(({ code }) => code));
  const aborted = queues.run({ ...TERMS, signal: abort.signal }, hang);
  abort.abort();
  await assert.rejects(aborted, { code: 'CANCELLED' });
  assert.equal(await queues.run({ ...TERMS, key: 'info' }, async () => 'answered'), 'answered');
  nowMs = 1000;
  open();
  const codes = await Promise.all(calls);
  assert.deepEqual([sent, new Set(codes.slice(SLOTS))], [SLOTS, new Set(['TOO_MANY_REQUESTS'])]);
  assert.equal(await queues.run(TERMS, async () => 'answered'), 'answered');
});
