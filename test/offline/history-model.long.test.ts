/** Tests that through random backups, restores and recoveries, a stream and all reports about it equal a model. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { consecutive, LIMITS, seededRandom } from '../../src/base/index.ts';
import type { LogRecord, LogTail } from '../../src/codecs/index.ts';
import { InheritedErasures } from '../../src/offline/inherited-erasures.ts';
import { DescendantLog } from '../../src/offline/restore/inheritance.ts';
import { Ancestry } from '../../src/state-machines/stream/index.ts';
import { scratchDirectory } from '../storage/fixture.ts';
import { scaled } from '../support/scale.ts';
import { type Format, World } from './history-steps.ts';

const STEPS = 70;
const { HISTORY_SEED, HISTORY_SEEDS } = process.env;
const FIRST_SEED = Number(HISTORY_SEED ?? scaled(1, Date.now() % 1_000_000_000));
const SEEDS = Number(HISTORY_SEEDS ?? (HISTORY_SEED === undefined ? scaled(4, 100) : 1));

const WEIGHTS = {
  append: 8,
  fill: 1,
  work: 5,
  schedule: 3,
  cancel: 2,
  retain: 3,
  erase: 4,
  project: 2,
  backUp: 5,
  restore: 5,
  leaveReplica: 1,
  recover: 2,
};
const CHOICES = Object.entries(WEIGHTS).flatMap(([name, weight]) =>
  Array.from({ length: weight }, () => name as keyof typeof WEIGHTS),
);

async function runSeed(context: TestContext, seed: number, format: Format): Promise<ReadonlySet<string>> {
  const choose = seededRandom(seed);
  const world = new World(context, await scratchDirectory(context), seededRandom(-seed), format);
  const { retentionCheckMs, purgeDelayMs } = LIMITS;
  Object.assign(LIMITS, { retentionCheckMs: 10, purgeDelayMs: seed % 2 === 0 ? 5 : purgeDelayMs });
  const steps: string[] = [];
  try {
    await world.begin();
    while (steps.length < STEPS) {
      const step = CHOICES[Math.floor(choose() * CHOICES.length)] ?? assert.fail();
      steps.push(step);
      await world[step]();
      await world.check();
    }
    context.diagnostic([...world.reached].join(', '));
    return world.reached;
  } catch (cause) {
    throw new Error(`${String(cause)}\nreplay with HISTORY_SEED=${seed}; the steps: ${steps.join(' ')}`, { cause });
  } finally {
    Object.assign(LIMITS, { retentionCheckMs, purgeDelayMs });
    await world.stop();
  }
}

test('what is readable and what the calls report equal the model', async (context) => {
  const reached = new Set<string>();
  for (const [format, seeds] of [
    ['directory', SEEDS],
    ['bucket', Math.ceil(SEEDS / 2)],
  ] as const)
    for (let seed = FIRST_SEED; seed < FIRST_SEED + seeds; seed++)
      await context.test(`seed ${seed} in a ${format}`, async (own) => {
        for (const each of await runSeed(own, seed, format)) reached.add(each);
      });
  if (HISTORY_SEED !== undefined) return;
  assert.deepEqual([...reached].sort(), [
    'a copy that no list has',
    'a gap that only a checkpoint knows',
    'a listed event',
    'a projection that continues',
    'a projection that is ahead',
    'a recovery',
    'a restore to an event',
    'a restore without retention',
    'a whole restore',
    'retention near a gap',
    'retention up to a gap',
  ]);
});

const { closingRecords } = DescendantLog.prototype;
const { observe } = InheritedErasures.prototype;

const PLANTED_BUGS: Record<string, (mock: TestContext['mock']) => unknown> = {
  'a restore leaves no gap': (mock) =>
    mock.method(DescendantLog.prototype, 'closingRecords', function (this: DescendantLog, tail: LogTail) {
      const { ancestry } = this;
      const records = closingRecords.call(this, tail, []);
      this.ancestry = ancestry;
      return records.slice(0, -1);
    }),
  'counts include the gap': (mock) =>
    mock.method(Ancestry.prototype, 'count', (first: number, last: number) => Math.max(0, last - first + 1)),
  'maxEvents includes the gap': (mock) =>
    mock.method(Ancestry.prototype, 'firstOfLast', (count: number, end: number) => end - count),
  'a gap counts as removed events': (mock) => mock.method(Ancestry.prototype, 'lowestStart', (first: number) => first),
  'a restored stream forgets the list': (mock) => mock.method(InheritedErasures.prototype, 'recordsAfter', () => []),
  'a list spares later copies': (mock) =>
    mock.method(InheritedErasures.prototype, 'observe', function (this: InheritedErasures, record: LogRecord) {
      return Buffer.from(record.payload).includes('/$parked') ? [] : observe.call(this, record);
    }),
  'a stream does not name its ancestors': (mock) => mock.getter(Ancestry.prototype, 'ancestors', () => []),
};

for (const [name, plant] of Object.entries(HISTORY_SEED === undefined ? PLANTED_BUGS : {}))
  test(`the model detects a planted bug: ${name}`, async (context) => {
    plant(context.mock);
    const search = async (): Promise<void> => {
      for (const seed of consecutive(2, 20)) await runSeed(context, seed, 'directory');
    };
    await assert.rejects(search, ({ cause, message }: Error) => {
      context.diagnostic(message.replace(/\n[\s\S]*(HISTORY_SEED=\d+).*/, ' $1'));
      return !(cause instanceof TypeError);
    });
  });
