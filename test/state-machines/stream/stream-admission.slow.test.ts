/** The leader's decision on a stamped batch, based on the applied state and on the batches appended since. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter, LIMITS, type LogIndex, logIndex, term } from '../../../src/base/index.ts';
import type { ProducerStamp } from '../../../src/event/index.ts';
import {
  appendCommand,
  ConsumerGroups,
  type OpenProducer,
  ProducerTable,
  StreamAdmission,
} from '../../../src/state-machines/stream/index.ts';
import { fc } from '../../support/fast-check.ts';

/** A batch in this leader's log. */
interface Placed {
  readonly stamp: ProducerStamp;
  readonly content: number;
  readonly index: LogIndex;
}

/** A leader with a partially applied log. A number, `content`, represents the events of a batch. */
class Leader {
  readonly table = new ProducerTable();
  readonly log: Placed[] = [];
  private readonly admission = new StreamAdmission(term(1));
  private applied = 0;
  private last = 0;

  get lastIndex(): LogIndex {
    return logIndex(this.last);
  }

  /** Submits a batch, appends it if it is admitted, and returns the decision as text. */
  send(stamp: ProducerStamp, content = stamp.sequence): string {
    const body = { body: new Uint8Array(3), count: 1, checksum: content };
    const command = appendCommand(actorId(1), { body, stamp });
    const decision = this.admission.decide(command, {
      producers: this.table,
      appliedIndex: logIndex(this.applied),
      groups: new ConsumerGroups(),
      validation: undefined,
    });
    if (decision.kind === 'append') {
      const index = logIndex(++this.last);
      this.admission.appended(command, { index, firstCounter: counter(index) });
      this.log.push({ stamp, content, index });
      return `appended ${index}`;
    }
    if (decision.kind === 'wait') return `wait ${decision.index}`;
    if (decision.kind === 'known') return `known ${decision.place.index}`;
    return `${decision.error.code}${decision.isCertain ? '' : ', unless overtaken'}`;
  }

  /** Applies the next `count` batches, by default all of them. */
  apply(count = this.log.length - this.applied): void {
    for (const { stamp, content, index } of this.log.slice(this.applied, this.applied + count)) {
      const place = { flags: 0, actor: actorId(1), count: 1, baseCounter: counter(index), timestampMs: 5 };
      const header = { ...place, ...stamp, bodyLength: 3, bodyChecksum: content };
      this.table.appended(header, { index, term: term(1) }, 1000);
      this.admission.applied(index);
      this.applied++;
    }
  }

  open(producer: OpenProducer): void {
    this.last++;
    this.table.open(producer, 1000);
  }

  /** Registers `count` other producers, each with one batch. */
  others(count: number): void {
    for (let id = 2 ** 40 + this.last, left = count; left > 0; left--, id++)
      this.send({ ...stamp(1, id), bornAfter: this.lastIndex });
    this.apply();
  }
}

const stamp = (sequence: number, producer = 7, epoch = 1): ProducerStamp => ({ producer, epoch, sequence });

test('an anonymous producer needs no open call and can have many batches in flight', () => {
  const leader = new Leader();
  assert.deepEqual(
    [1, 2, 3].map((sequence) => leader.send(stamp(sequence))),
    ['appended 1', 'appended 2', 'appended 3'],
  );
  leader.apply();
  assert.equal(leader.send(stamp(4)), 'appended 4');
});

test('a retried batch waits until the original is applied and then gets its position', () => {
  const leader = new Leader();
  for (const sequence of [1, 2, 3]) leader.send(stamp(sequence));
  assert.deepEqual([leader.send(stamp(1)), leader.send(stamp(3), 99)], ['wait 1', 'wait 3']);
  leader.apply(2);
  assert.deepEqual(
    [leader.send(stamp(1)), leader.send(stamp(2)), leader.send(stamp(3))],
    ['known 1', 'known 2', 'wait 3'],
  );
  leader.apply();
  assert.deepEqual([leader.send(stamp(3)), leader.send(stamp(3), 99)], ['known 3', 'SEQUENCE_REUSED']);
});

test('rejects a sequence gap, a wrong epoch and a batch older than the deduplication window', () => {
  const leader = new Leader();
  assert.equal(leader.send(stamp(2)), 'PRODUCER_EXPIRED, unless overtaken');
  leader.send(stamp(1));
  assert.equal(leader.send(stamp(3)), 'SEQUENCE_GAP, unless overtaken');
  leader.apply();
  assert.equal(leader.send(stamp(3)), 'SEQUENCE_GAP, unless overtaken');
  assert.equal(leader.send(stamp(2, 7, 2)), 'INVALID_ARGUMENT, unless overtaken');
  for (let sequence = 2; sequence <= LIMITS.producerBatches + 1; sequence++) leader.send(stamp(sequence));
  leader.apply();
  assert.deepEqual([leader.send(stamp(1)), leader.send(stamp(2))], ['PRODUCER_EXPIRED', 'known 2']);
});

test('a named producer is rejected until it is opened, and reopening it fences the old epoch', () => {
  const leader = new Leader();
  assert.equal(leader.send(stamp(1, 7, 2)), 'PRODUCER_EXPIRED, unless overtaken');
  leader.open({ id: 7, name: 'n' });
  assert.equal(leader.send(stamp(1, 7, 1)), 'PRODUCER_FENCED', 'named producers never have epoch 1');
  assert.equal(leader.send(stamp(1, 7, 2)), 'appended 2');
  leader.apply();
  leader.open({ id: 8, name: 'n' });
  assert.deepEqual([leader.send(stamp(2, 7, 2)), leader.send(stamp(2, 7, 3))], ['PRODUCER_FENCED', 'appended 4']);
});

test('rejects a retried first batch of an evicted producer, but accepts one of a new producer', () => {
  const leader = new Leader();
  const born = leader.lastIndex;
  leader.send({ ...stamp(1), bornAfter: born });
  leader.apply();
  leader.others(LIMITS.producers - 1);
  assert.equal(leader.send({ ...stamp(1), bornAfter: born }), 'known 1', 'it is the oldest, and still known');
  leader.others(1);
  assert.equal(leader.send({ ...stamp(1), bornAfter: born }), 'PRODUCER_EXPIRED, unless overtaken');
  assert.equal(
    leader.send(stamp(1)),
    'PRODUCER_EXPIRED, unless overtaken',
    'a stamp without bornAfter is also rejected',
  );
  assert.match(leader.send({ ...stamp(1, 8), bornAfter: leader.lastIndex }), /^appended/);
  leader.apply();
  const early = { ...stamp(1, 9), bornAfter: logIndex(5) };
  assert.match(leader.send(early), /^appended/, 'no evicted producer had a batch after record 5');
});

test('a producer that is evicted while it has batches in flight stays expired', () => {
  const leader = new Leader();
  leader.send(stamp(1));
  leader.apply();
  leader.others(LIMITS.producers - 1);
  leader.send({ ...stamp(1, 8), bornAfter: leader.lastIndex });
  assert.match(leader.send(stamp(2)), /^appended/);
  leader.apply(1);
  assert.match(leader.send(stamp(3)), /^wait/, 'the decision waits until its last batch is applied');
  leader.apply();
  assert.equal(leader.send(stamp(3)), 'PRODUCER_EXPIRED, unless overtaken');
});

test('each batch is appended at most once and in sequence, under any order of sends and retries', async () => {
  const step = fc.oneof(
    fc.record({
      sequence: fc.integer({ min: 1, max: 12 }),
      producer: fc.integer({ min: 1, max: 3 }),
      content: fc.nat(1),
    }),
    fc.record({ apply: fc.integer({ min: 1, max: 4 }) }),
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const leader = new Leader();
      for (const each of steps) {
        if ('apply' in each) leader.apply(each.apply);
        else check(leader, each);
      }
      for (const producer of [1, 2, 3]) {
        const sequences = leader.log.filter((batch) => batch.stamp.producer === producer);
        assert.deepEqual(
          sequences.map((batch) => batch.stamp.sequence),
          sequences.map((_, at) => at + 1),
        );
      }
    }),
  );
});

function check(leader: Leader, sent: { sequence: number; producer: number; content: number }): void {
  const there = leader.log.find(
    (batch) => batch.stamp.producer === sent.producer && batch.stamp.sequence === sent.sequence,
  );
  const told = leader.send(stamp(sent.sequence, sent.producer), sent.content);
  if (there === undefined) assert.match(told, /^appended|^SEQUENCE_GAP|^PRODUCER_EXPIRED, unless/);
  else if (there.content === sent.content)
    assert.ok([`wait ${there.index}`, `known ${there.index}`].includes(told), told);
  else assert.ok([`wait ${there.index}`, 'SEQUENCE_REUSED'].includes(told), told);
}
