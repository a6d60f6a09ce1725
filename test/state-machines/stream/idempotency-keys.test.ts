import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { actorId, counter, LIMITS, logIndex, term } from '../../../src/base/index.ts';
import {
  EMPTY_LOG_TAIL,
  type LogRecord,
  packBody,
  sealRecord,
  sha256Hex,
  tailAfter,
} from '../../../src/codecs/index.ts';
import { type HashedKey, KEY_HASH_BYTES, producerIdOf } from '../../../src/event/index.ts';
import {
  type AppendCommand,
  appendCommand,
  type KeyClaim,
  STREAM_KIND,
  StreamAdmission,
  StreamMachine,
} from '../../../src/state-machines/stream/index.ts';

const ACTOR = actorId(2);
const BODY = packBody([{ namespace: '/a', data: new Uint8Array(1) }]);

function keyOf(name: string | number): HashedKey {
  return { hash: createHash('sha256').update(String(name)).digest().subarray(0, KEY_HASH_BYTES) };
}

/** A leader with a partially applied log. */
class Leader {
  machine = StreamMachine.initial();
  readonly log: LogRecord[] = [];
  private readonly admission = new StreamAdmission(term(1));
  private tail = EMPTY_LOG_TAIL;

  keyed(name: string | number, claim: Partial<KeyClaim> = {}): AppendCommand {
    const lookup = { key: keyOf(name), digest: 7, through: this.machine.appliedIndex, found: undefined };
    return appendCommand(ACTOR, { body: BODY, claim: { ...lookup, ...claim } });
  }

  /** Appends the command if it is admitted, and returns the decision as text. */
  send(command: AppendCommand): string {
    const decision = this.admission.decide(command, this.machine);
    if (decision.kind === 'append') return `appended ${this.append([command]).firstCounter}`;
    if (decision.kind === 'wait') return `wait ${decision.index}`;
    if (decision.kind === 'known')
      return `${decision.place.isDuplicate ? 'duplicate' : 'known'} ${decision.place.firstCounter}`;
    return decision.error.code;
  }

  append(commands: readonly AppendCommand[], appendedMs = 1000): LogRecord {
    const { nextCounter: firstCounter } = this.tail;
    const payloadBytes = commands.reduce((sum, command) => sum + command.payloadBytes, 0);
    const header = { kind: 'events', term: term(1), eventCount: commands.length, payloadBytes, appendedMs } as const;
    const record = sealRecord(this.tail, header, (payload) =>
      STREAM_KIND.write(payload, commands, { firstCounter, timestampMs: appendedMs }),
    );
    for (const [at, command] of commands.entries())
      this.admission.appended(command, { index: record.index, firstCounter: counter(firstCounter + at) });
    this.tail = tailAfter(record);
    this.log.push(record);
    return record;
  }

  apply(): void {
    for (const record of this.log.slice(this.machine.appliedIndex)) this.machine.apply(record, sha256Hex);
    this.admission.applied(this.machine.appliedIndex);
  }
}

test('a repeated key waits for the uncommitted first batch, and then gets its position', () => {
  const leader = new Leader();
  const early = leader.keyed('b');
  leader.append([leader.keyed('a'), leader.keyed('b')]);
  assert.equal(leader.send(early), 'wait 1');
  leader.apply();
  assert.equal(leader.send(early), 'duplicate 2');
  assert.equal(leader.send(leader.keyed('b', { digest: 8 })), 'SEQUENCE_REUSED');
  assert.equal(leader.send(leader.keyed('c')), 'appended 3');
});

test('a key is checked before the conditions', () => {
  const leader = new Leader();
  leader.send(leader.keyed('a'));
  leader.apply();
  const brokenBy = { namespace: '/a', counter: counter(1), actor: ACTOR, index: logIndex(1) };
  const guard = { conditions: [], through: logIndex(1), brokenBy };
  assert.equal(leader.send({ ...leader.keyed('a'), guard }), 'duplicate 1');
  assert.equal(leader.send({ ...leader.keyed('b'), guard }), 'CONDITION_FAILED');
});

test('the state keeps recent keys across a restart, and older keys need an up-to-date index lookup', () => {
  const leader = new Leader();
  const outdated = leader.keyed(0);
  for (let first = 0; first < LIMITS.recentKeys + 1024; first += 1024)
    leader.append(Array.from({ length: 1024 }, (_, at) => leader.keyed(first + at)));
  leader.apply();
  const encoded = leader.machine.encode();
  leader.machine = StreamMachine.decode(encoded);
  assert.deepEqual(leader.machine.encode(), encoded);
  assert.deepEqual([leader.machine.keys?.size, leader.machine.keys?.forgottenIndex], [LIMITS.recentKeys, 1]);
  assert.equal(leader.machine.keys?.get(keyOf(1023).hash), undefined);
  assert.equal(leader.send(leader.keyed(1024)), 'duplicate 1025');
  assert.equal(leader.send(outdated), 'NOT_READY');
  const found = { firstCounter: counter(1), actor: ACTOR, count: 1, digest: 7, index: logIndex(1), term: term(1) };
  assert.equal(leader.send(leader.keyed(0, { found })), 'duplicate 1');
});

test('a key is dropped from the state after a week, but not because of a single clock jump', () => {
  const leader = new Leader();
  const plain = appendCommand(ACTOR, { body: BODY });
  const yearMs = 365 * 86_400_000;
  leader.send(leader.keyed('a'));
  const steps = LIMITS.producerIdleMs / LIMITS.producerIdleStepMs;
  for (let step = 1; step <= steps; step++) leader.append([plain], step * yearMs);
  leader.apply();
  assert.equal(leader.machine.keys?.size, 1);
  leader.append([plain], (steps + 1) * yearMs);
  leader.apply();
  assert.deepEqual([leader.machine.keys?.size, leader.machine.keys?.forgottenIndex], [0, 1]);
});

test('a key that was stored as a producer, before version 5, deduplicates a retry', () => {
  const leader = new Leader();
  const stamp = { producer: producerIdOf(keyOf('old').hash), epoch: 1, sequence: 1 };
  assert.equal(leader.send(appendCommand(ACTOR, { body: BODY, stamp })), 'appended 1');
  leader.apply();
  assert.equal(leader.send(leader.keyed('old')), 'duplicate 1');
});
