/** Validation rules are part of a stream's settings. Each batch is checked against the rules that precede it. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter, FlotillaError, LIMITS, logIndex, term } from '../../../src/base/index.ts';
import { sha256Hex } from '../../../src/codecs/index.ts';
import { DEAD_LETTERS_FLAG } from '../../../src/event/index.ts';
import {
  appendCommand,
  type BatchCheck,
  ConsumerGroups,
  changedValidation,
  checkValidationChanges,
  decodeSettings,
  OutdatedCheck,
  ProducerTable,
  StreamAdmission,
  StreamMachine,
  settingsCommand,
  type ValidationChanges,
} from '../../../src/state-machines/stream/index.ts';

const LEADER = actorId(1);
const BODY = { body: new Uint8Array(3), count: 1, checksum: 5 };
const schema = (glob: string, text = 'true'): ValidationChanges => ({ schemas: [{ glob, schema: text }] });

function machineAfter(...changes: readonly ValidationChanges[]): StreamMachine {
  const machine = StreamMachine.initial();
  for (const validation of changes) {
    const { payload } = settingsCommand(LEADER, { changes: {}, validation, onlyFirst: false });
    const place = { index: logIndex(machine.appliedIndex + 1), term: term(1), firstCounter: counter(1), timeMs: 0 };
    machine.apply({ kind: 'settings', eventCount: 0, payload, ...place }, sha256Hex);
  }
  return machine;
}

test('schemas are added, replaced and removed by glob, and survive a snapshot', () => {
  const machine = machineAfter(
    schema('/b'),
    schema('/a', '{"type":"string"}'),
    schema('/b', 'false'),
    schema('/c', ''),
  );
  const schemas = [
    { glob: '/a', schema: '{"type":"string"}' },
    { glob: '/b', schema: 'false' },
  ];
  assert.deepEqual(machine.validation, { schemas, deadLetters: false });
  assert.deepEqual(StreamMachine.decode(machine.encode()).validation, { schemas, deadLetters: false });
  assert.equal(machineAfter(schema('/a'), schema('/a', '')).validation, undefined);
  const kept = machineAfter(schema('/a'), { deadLetters: true }, schema('/a', ''));
  assert.deepEqual(kept.validation, { schemas: [], deadLetters: true });
  const before = machine.validation;
  assert.equal(changedValidation(before, undefined), before);
  const { payload } = settingsCommand(LEADER, { changes: { maxEvents: 1 }, onlyFirst: false });
  assert.deepEqual(decodeSettings(payload), { changes: { maxEvents: 1 }, onlyFirst: false });
});

test('rejects invalid, system, duplicate or too many globs, naming the field', () => {
  const refusals: readonly (readonly [ValidationChanges, RegExp])[] = [
    [schema('/a**'), /^schemas\[0\]\.glob: /],
    [schema('/$parked/**'), /^schemas\[0\]\.glob: .* matches system events/],
    [{ schemas: [schema('/a'), schema('/a')].flatMap(({ schemas = [] }) => schemas) }, /^schemas\[1\]\.glob: .* twice/],
    [{ schemas: Array.from({ length: 65 }, (_, n) => ({ glob: `/${n}`, schema: '' })) }, /^schemas: 65 schemas exceed/],
  ];
  for (const [changes, message] of refusals)
    assert.throws(() => checkValidationChanges(changes, 'schemas'), { code: 'INVALID_ARGUMENT', message });
});

test('initial validation rules are ignored once the stream has settings', () => {
  const machine = StreamMachine.initial();
  const apply = (validation: ValidationChanges, onlyFirst: boolean): void => {
    const { payload } = settingsCommand(LEADER, { changes: {}, validation, onlyFirst });
    const place = { index: logIndex(machine.appliedIndex + 1), term: term(1), firstCounter: counter(1), timeMs: 0 };
    machine.apply({ kind: 'settings', eventCount: 0, payload, ...place }, sha256Hex);
  };
  apply({ writer: 'import' }, true);
  assert.deepEqual(machine.validation, { schemas: [], deadLetters: false, writer: 'import' });
  apply({ writer: '' }, false);
  apply({ writer: 'import' }, true);
  assert.equal(machine.validation, undefined);
});

/** A leader's admission with one initial schema, and helpers to append and apply further changes. */
class Leader {
  readonly admission = new StreamAdmission(term(1));
  readonly producers = new ProducerTable();
  machine = machineAfter(schema('/a'));
  private last = 1;

  decide(check: BatchCheck | undefined, sequence = 1): string {
    const stamp = { producer: 7, epoch: 1, sequence };
    const decision = this.admission.decide(appendCommand(LEADER, { body: BODY, stamp, check }), this.decided);
    if (decision.kind !== 'refuse') return decision.kind;
    return decision.error instanceof OutdatedCheck ? 'outdated' : decision.error.code;
  }

  change(validation: ValidationChanges): string {
    const command = settingsCommand(LEADER, { changes: {}, validation, onlyFirst: false });
    const decision = this.admission.decide(command, this.decided);
    if (decision.kind === 'refuse') return decision.error.code;
    if (decision.kind === 'append')
      this.admission.appended(command, { index: logIndex(++this.last), firstCounter: counter(1) });
    return decision.kind;
  }

  apply(...changes: readonly ValidationChanges[]): void {
    this.machine = machineAfter(...changes);
    this.admission.applied(logIndex(this.last));
  }

  get decided() {
    const { producers, machine } = this;
    return { producers, groups: new ConsumerGroups(), appliedIndex: logIndex(1), validation: machine.validation };
  }
}

test('a batch after a schema change waits for it and must be revalidated', () => {
  const leader = new Leader();
  const held = { validation: leader.machine.validation };
  assert.equal(leader.decide(held), 'append');
  assert.equal(leader.decide(undefined), 'outdated');
  assert.equal(leader.change(schema('/b')), 'append');
  assert.deepEqual([leader.decide(held), leader.change(schema('/c'))], ['wait', 'wait']);
  leader.apply(schema('/a'), schema('/b'));
  // This includes an out-of-sequence batch, so that revalidated batches keep their order.
  assert.deepEqual([leader.decide(held), leader.decide(held, 5)], ['outdated', 'outdated']);
  assert.equal(leader.decide({ validation: leader.machine.validation }), 'append');
});

test('a stored batch is recognized as a duplicate regardless of the current validation rules', () => {
  const leader = new Leader();
  const refusal = new FlotillaError('SCHEMA_VIOLATION', 'events[0].data …');
  const refused = { validation: leader.machine.validation, refusal };
  assert.equal(leader.decide(refused), 'SCHEMA_VIOLATION');
  const place = { flags: 0, actor: LEADER, count: 1, baseCounter: counter(1), timestampMs: 5 };
  const header = { ...place, producer: 7, epoch: 1, sequence: 1, bodyLength: 3, bodyChecksum: 5 };
  leader.producers.appended(header, { index: logIndex(1), term: term(1) }, 1000);
  assert.equal(leader.decide(refused), 'known');
  // Some of the batch's events would now be dead letters, so deduplication compares the body as it was sent.
  const altered = { ...BODY, body: new Uint8Array(9), checksum: 6 };
  const stamp = { producer: 7, epoch: 1, sequence: 1 };
  const again = (sent: typeof BODY | undefined): string => {
    const check = { validation: leader.machine.validation, sent };
    const command = appendCommand(LEADER, { body: altered, stamp, check });
    return leader.admission.decide(command, leader.decided).kind;
  };
  assert.deepEqual([again(BODY), again(undefined)], ['known', 'refuse']);
  // If the stored batch had dead letters, it is recognized by its event count.
  leader.producers.appended(
    { ...header, flags: DEAD_LETTERS_FLAG, sequence: 2, bodyLength: 9 },
    { index: logIndex(2), term: term(1) },
    1000,
  );
  assert.equal(leader.decide({ validation: leader.machine.validation }, 2), 'known');
});

test("limits the number and total size of a stream's schemas", () => {
  const leader = new Leader();
  const many = (count: number, length: number): ValidationChanges => ({
    schemas: Array.from({ length: count }, (_, n) => ({ glob: `/many/${n}`, schema: ' '.repeat(length) })),
  });
  assert.equal(leader.change(many(LIMITS.eventSchemas, 1)), 'LIMIT_REACHED');
  assert.equal(leader.change(many(5, LIMITS.eventSchemaBytes)), 'LIMIT_REACHED');
  assert.equal(leader.change(many(LIMITS.eventSchemas - 1, 1)), 'append');
});
