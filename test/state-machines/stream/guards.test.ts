/** Compares the leader's decisions on append conditions with a model that scans the whole log. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter, finish, type LogIndex, logIndex, term } from '../../../src/base/index.ts';
import { compileConditions, isEmptyItem, type LastEvent, matchesQuery } from '../../../src/event/index.ts';
import {
  appendCommand,
  ConsumerGroups,
  RecentEvents,
  StreamAdmission,
  UnplacedEvents,
} from '../../../src/state-machines/stream/index.ts';
import { ProducerTable } from '../../../src/state-machines/stream/producers.ts';
import { fc } from '../../support/fast-check.ts';

const ACTOR = actorId(1);
const BODY = { body: new Uint8Array(1), checksum: 0 };

interface Appended {
  readonly index: LogIndex;
  readonly first: number;
  readonly events: readonly Omit<LastEvent, 'position'>[];
}

const TAGS = ['p', 'q', 'r'];

const anyEvent = fc.record({
  namespace: fc.constantFrom('/a', '/a/b', '/a/b/c', '/b', '/$sys', '/x[1]'),
  type: fc.constantFrom('', 'made', 'sold'),
  tags: fc.option(fc.subarray(TAGS, { minLength: 1 }), { nil: undefined, freq: 2 }),
});
const anyItem = fc
  .record({
    globs: fc.subarray(['/a', '/a/*', '/$sys'], { maxLength: 1 }),
    subtrees: fc.subarray(['/a/b', '/b'], { maxLength: 1 }),
    types: fc.subarray(['made', 'sold']),
    tags: fc.subarray(TAGS, { maxLength: 2 }),
  })
  .filter((item) => !isEmptyItem(item));
const anyCondition = fc.record({
  globs: fc.array(fc.constantFrom('/a', '/a/**', '/a/*', '/**/*', '/b', '/x[[]1]', '/$sys'), {
    minLength: 1,
    maxLength: 3,
  }),
  exclude: fc.array(fc.constantFrom('/a/b', '/b'), { maxLength: 1 }),
  types: fc.array(fc.constantFrom('made', 'sold'), { maxLength: 2 }),
  anyOf: fc.array(anyItem, { maxLength: 3 }),
  hasGlobs: fc.boolean(),
  /** Selects the condition's `after` event by its distance from the end of the log. */
  afterFromEnd: fc.option(fc.nat({ max: 12 }), { nil: undefined }),
});
const anyStep = fc.record({
  events: fc.array(anyEvent, { minLength: 1, maxLength: 4 }),
  conditions: fc.array(anyCondition, { maxLength: 2 }),
  /** The number of records to apply before this step. `late` is how many records the condition lookup lags behind. */
  applied: fc.nat({ max: 3 }),
  late: fc.nat({ max: 2 }),
  isLarge: fc.boolean(),
});

/** The last event of each namespace and type, and all events with tags. */
function lastOf(events: Appended['events']): LastEvent[] {
  return events
    .map((event, position) => ({ ...event, position }))
    .filter(
      ({ namespace, type, tags }, at) =>
        tags !== undefined ||
        !events.slice(at + 1).some((later) => later.namespace === namespace && later.type === type),
    );
}

function unplaced(events: readonly LastEvent[]): UnplacedEvents {
  const sorted = new UnplacedEvents();
  for (const event of events) sorted.add([event]);
  return sorted;
}

test('a batch is appended only if its conditions hold, and is never rejected for an uncommitted event', async () => {
  await fc.assert(
    fc.property(fc.array(anyStep, { maxLength: 40 }), (steps) => {
      const admission = new StreamAdmission(term(1));
      const log: Appended[] = [];
      let nextCounter = 1;
      let applied = 0;
      for (const step of steps) {
        const lookedAt = Math.max(0, applied - step.late);
        for (const { index } of log.slice(applied, applied + step.applied)) {
          applied = index;
          admission.applied(index);
        }
        const conditions = compileConditions(
          step.conditions.map(({ afterFromEnd, hasGlobs, ...terms }) => {
            if (!hasGlobs && terms.anyOf.length > 0) terms.globs = [];
            const after = afterFromEnd === undefined ? 0 : nextCounter - 1 - afterFromEnd;
            return { ...terms, after: after < 1 ? undefined : { counter: counter(after), actor: ACTOR } };
          }),
        );
        const breaking = (from: number, to: number): number[] =>
          log.slice(from, to).flatMap(({ first, events }) =>
            events.flatMap((event, position) => {
              const isBreaking = conditions.some(
                (condition) => first + position > condition.afterCounter && matchesQuery(condition, event),
              );
              return isBreaking ? [first + position] : [];
            }),
          );
        const seen = new RecentEvents({ partNames: 16 * 1024, keptNames: 1 });
        for (const { events, index, first } of log.slice(0, lookedAt))
          seen.add(lastOf(events), { index, baseCounter: counter(first), actor: ACTOR });
        const guard = { conditions, through: logIndex(lookedAt), brokenBy: finish(seen.findViolation(conditions)) };
        const command = appendCommand(ACTOR, {
          body: { ...BODY, count: step.events.length },
          lastEvents: step.isLarge ? unplaced(lastOf(step.events)) : lastOf(step.events),
          guard: conditions.length === 0 ? undefined : guard,
        });
        const decision = admission.decide(command, {
          producers: new ProducerTable(),
          groups: new ConsumerGroups(),
          validation: undefined,
          appliedIndex: logIndex(applied),
        });
        const settled = breaking(0, applied);
        const open = breaking(applied, log.length);
        if (decision.kind === 'refuse' && decision.error.code === 'NOT_READY') continue;
        if (decision.kind === 'refuse') {
          const ids = settled.map((id) => `${String(id).padStart(20, '0')}00001`);
          assert.ok(ids.some((id) => decision.error.message.includes(id)));
          // If no violating event is uncommitted, the error names the newest one.
          if (open.length === 0) assert.ok(decision.error.message.includes(ids.at(-1) ?? 'none'));
        } else if (open.length > 0) {
          assert.equal(decision.kind, 'wait');
        } else {
          assert.deepEqual([decision.kind, settled], ['append', []]);
          const index = logIndex(log.length + 1);
          admission.appended(command, { index, firstCounter: counter(nextCounter) });
          log.push({ index, first: nextCounter, events: step.events });
          nextCounter += step.events.length;
        }
      }
    }),
  );
});

test('a condition lookup that is too old must be repeated', () => {
  const admission = new StreamAdmission(term(1));
  const append = (count: number, index: number): void => {
    const lastEvents: LastEvent[] = Array.from({ length: count }, (_, at) => ({
      namespace: `/${index}/${at}`,
      type: '',
      position: at,
    }));
    const command = appendCommand(ACTOR, { body: { ...BODY, count }, lastEvents });
    admission.appended(command, { index: logIndex(index), firstCounter: counter(index * 100_000) });
  };
  const conditions = compileConditions([{ globs: ['/none'] }]);
  const decide = (through: number, appliedIndex: number): string => {
    const guard = { conditions, through: logIndex(through) };
    const command = appendCommand(ACTOR, { body: { ...BODY, count: 1 }, lastEvents: [], guard });
    const decision = admission.decide(command, {
      producers: new ProducerTable(),
      groups: new ConsumerGroups(),
      validation: undefined,
      appliedIndex: logIndex(appliedIndex),
    });
    return decision.kind === 'refuse' ? decision.error.code : decision.kind;
  };
  assert.equal(decide(5, 5), 'append');
  // Applied events are dropped from the recent events, one part at a time.
  for (let index = 6; index < 12; index++) append(20_000, index);
  admission.applied(logIndex(11));
  assert.equal(decide(5, 11), 'NOT_READY');
  assert.equal(decide(11, 11), 'append');
});

test('a conditional append is rechecked after an earlier batch without `lastEvents` is applied', () => {
  const admission = new StreamAdmission(term(1));
  const batch = appendCommand(ACTOR, { body: { ...BODY, count: 1 } });
  admission.appended(batch, { index: logIndex(9), firstCounter: counter(50) });
  const decide = (through: number, appliedIndex: number): unknown => {
    const guard = { conditions: compileConditions([{ globs: ['/none'] }]), through: logIndex(through) };
    const machine = {
      producers: new ProducerTable(),
      groups: new ConsumerGroups(),
      validation: undefined,
      appliedIndex: logIndex(appliedIndex),
    };
    const decision = admission.decide({ ...batch, guard }, machine);
    return decision.kind === 'refuse' ? decision.error.code : decision;
  };
  assert.deepEqual(decide(6, 6), { kind: 'wait', index: 9 });
  assert.equal(decide(6, 9), 'NOT_READY');
  assert.deepEqual(decide(9, 9), { kind: 'append' });
});

test('an expensive glob match against many names is deferred instead of running during admission', () => {
  const admission = new StreamAdmission(term(1));
  const names = Array.from({ length: 2000 }, (_, at) => `/${'a'.repeat(900)}${at}`);
  const lastEvents = names.map((namespace, position) => ({ namespace, type: '', position }));
  admission.applied(logIndex(1));
  const batch = appendCommand(ACTOR, { body: { ...BODY, count: names.length }, lastEvents });
  admission.appended(batch, { index: logIndex(2), firstCounter: counter(1) });
  const conditions = compileConditions([{ globs: [`/*${'a'.repeat(500)}b`] }]);
  const decide = (through: number, appliedIndex: number): unknown => {
    const guard = { conditions, through: logIndex(through) };
    const machine = {
      producers: new ProducerTable(),
      groups: new ConsumerGroups(),
      validation: undefined,
      appliedIndex: logIndex(appliedIndex),
    };
    const decision = admission.decide(appendCommand(ACTOR, { body: { ...BODY, count: 1 }, guard }), machine);
    return decision.kind === 'refuse' ? decision.error.code : decision;
  };
  assert.deepEqual(decide(1, 1), { kind: 'wait', index: 2 });
  assert.equal(decide(1, 2), 'NOT_READY');
  assert.deepEqual(decide(2, 2), { kind: 'append' });
});

test('a large batch counts fully toward the recent-events limit even if it has few namespaces', () => {
  const recent = new RecentEvents({ partNames: 10, keptNames: 30 });
  const events = [{ namespace: '/a', type: '', position: 0 }];
  for (let at = 1; at <= 20; at++)
    recent.add(unplaced(events), { index: logIndex(at), baseCounter: counter(at), actor: ACTOR });
  assert.equal(recent.forget(logIndex(20)), 17);
});

test('a search across many small parts and batches without events finds the same event as a scan', async () => {
  const anyBatch = fc.record({ events: fc.array(anyEvent, { maxLength: 3 }), isLarge: fc.boolean() });
  const anyTerms = fc.oneof(anyItem, anyCondition);
  const log = fc.array(anyBatch, { maxLength: 20, size: 'max' });
  await fc.assert(
    fc.property(log, anyTerms, fc.nat(10), fc.integer({ min: 1, max: 8 }), (batches, terms, after, partNames) => {
      const recent = new RecentEvents({ partNames, keptNames: 1000 });
      const all: Appended['events'][number][] = [];
      for (const [at, { events, isLarge }] of batches.entries()) {
        const place = { index: logIndex(1 + (at >> 1)), baseCounter: counter(all.length + 1), actor: ACTOR };
        recent.add(isLarge && events.length > 0 ? unplaced(lastOf(events)) : lastOf(events), place);
        all.push(...events);
      }
      const conditions = compileConditions([
        { ...terms, after: after ? { counter: counter(after), actor: ACTOR } : undefined },
      ]);
      const newest = all.findLastIndex((event) => conditions.some((condition) => matchesQuery(condition, event))) + 1;
      assert.equal(finish(recent.findViolation(conditions))?.counter, newest > after ? newest : undefined);
    }),
    { numRuns: 1000 },
  );
});
