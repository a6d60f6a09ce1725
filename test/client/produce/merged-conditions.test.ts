import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter, FlotillaError, LIMITS } from '../../../src/base/index.js';
import { type Batch, PendingCall } from '../../../src/client/produce/batch.js';
import { IndependentSequencer } from '../../../src/client/produce/independent-sequencer.js';
import { PendingBatches } from '../../../src/client/produce/pending-batches.js';
import { type ConditionTerms, compileConditions } from '../../../src/event/index.js';
import { fc } from '../../support/fast-check.js';

function callOf(namespaces: readonly string[], conditions: readonly ConditionTerms[]): PendingCall {
  const events = namespaces.map((namespace) => ({ namespace, data: Buffer.alloc(0) }));
  return new PendingCall(events, 10, Number.POSITIVE_INFINITY, conditions);
}

function batchesOf(calls: readonly PendingCall[]): Batch[] {
  const pending = new PendingBatches({ callsPerBatch: LIMITS.eventsPerBatch, onEmpty: () => undefined });
  for (const call of calls) pending.add(call);
  const batches: Batch[] = [];
  for (let batch = pending.sendNext(0, 0); batch !== undefined; batch = pending.sendNext(0, 0)) batches.push(batch);
  return batches;
}

/**
 * Whether the conditions hold for `log`, which lists each event's namespace from counter 1. Throws if a stream would
 * reject the conditions as invalid.
 */
function conditionsHold(conditions: readonly ConditionTerms[], log: readonly string[]): boolean {
  return compileConditions(conditions).every(
    ({ namespaces, afterCounter }) => !log.slice(afterCounter).some((name) => namespaces.matches(name)),
  );
}

const anyPath = fc.nat(60).map((number) => `/n/${number}`);
const anyName = fc.tuple(anyPath, fc.constantFrom('', '', '/', '/a', '/a/b', '/.a')).map((parts) => parts.join(''));
const anyGlob = fc.oneof(
  { arbitrary: anyName, weight: 12 },
  { arbitrary: anyName.map((name) => `${name}/**`), weight: 12 },
  fc.constantFrom('/n/1*', '/n/[2]', '/*/?7', '/n/**', '/**'),
);
const anyAfter = fc.option(fc.integer({ min: 1, max: 3 }), { nil: undefined, freq: 2 });
const anyCondition = fc.record({
  globs: fc.array(anyGlob, { minLength: 1, maxLength: 3 }),
  after: anyAfter.map((at) => (at === undefined ? undefined : { counter: counter(at), actor: actorId(1) })),
});
const anyCall = fc.tuple(
  fc.array(anyName, { minLength: 1, maxLength: 2 }),
  fc.array(anyCondition, { minLength: 1, maxLength: 2 }),
);

test('batched conditional calls have the same outcomes as if each were evaluated separately, in order', () => {
  const before = fc.array(anyName, { minLength: 3, maxLength: 3 });
  const property = fc.property(before, fc.array(anyCall, { maxLength: 40, size: 'max' }), (log, terms) => {
    const calls = terms.map(([namespaces, conditions], at) =>
      callOf(at % 7 === 0 ? namespaces : [...namespaces, conditions[0]?.globs[0] ?? ''], conditions),
    );
    const decided: PendingCall[] = [];
    const send = (batch: Batch): void => {
      const isTaken = conditionsHold(batch.conditions, log);
      const parts = isTaken ? [] : batch.split(new FlotillaError('CONDITION_FAILED', 'event 1.1 in /events[0]'));
      if (parts.length > 1) {
        for (const part of parts) send(part);
        return;
      }
      for (const call of batch.waitingCalls) {
        assert.equal(conditionsHold(call.conditions, log), isTaken);
        if (isTaken) log.push(...call.events.map(({ namespace }) => namespace));
        decided.push(call);
      }
      if (isTaken && batch.waitingCalls.length > 1)
        for (const call of batch.waitingCalls)
          assert.ok(!conditionsHold(call.conditions, log), 'every condition fails after the append');
    };
    for (const batch of batchesOf(calls)) send(batch);
    assert.deepEqual(decided, calls);
  });
  fc.assert(property, { numRuns: 200 });
});

test('unique-name claims share a batch up to the condition limit, but not with a system namespace condition', () => {
  const claims = Array.from({ length: 300 }, (_, at) => callOf([`/n/${at}`], [{ globs: [`/n/${at}`] }]));
  const batches = batchesOf([...claims, callOf(['/n/x'], [{ globs: ['/n/x', '/$dead/n/299'] }])]);
  assert.deepEqual(
    batches.map(({ waitingCalls }) => waitingCalls.length),
    [241, 59, 1],
  );
});

test('the parts of a rejected batch count as first attempts, so they need no new producer ids', () => {
  const pending = new PendingBatches({ callsPerBatch: 2, onEmpty: () => undefined });
  const numbering = new IndependentSequencer();
  for (const name of ['/a', '/b']) pending.add(callOf([name], [{ globs: [name] }]));
  const producers = new Set<number>();
  for (let batch = pending.sendNext(0, 0); batch !== undefined; batch = pending.sendNext(0, 0)) {
    producers.add(numbering.stamp(batch).producerId);
    numbering.skip(batch);
    const parts = batch.split(new FlotillaError('CONDITION_FAILED', ''));
    pending.drop(batch, parts.length > 1 ? parts : []);
  }
  assert.equal(producers.size, 1);
});

test('commands on different aggregates share a batch until an aggregate repeats', () => {
  const commands = [1, 10, 2, 3, 1, 4].map((n) => callOf([`/n/${n}/paid`], [{ globs: [`/n/${n}`, `/n/${n}/**`] }]));
  assert.deepEqual(
    batchesOf(commands).map(({ waitingCalls }) => waitingCalls.length),
    [4, 2],
  );
});
