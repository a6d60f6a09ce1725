import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ImportedIds } from '../../cli/import/imported-ids.ts';
import { actorId, counter, LIMITS } from '../../src/base/index.ts';
import { type EventId, formatEventId } from '../../src/event/index.ts';
import { fc } from '../support/fast-check.ts';

const idOf = (count: number, actor: number): EventId => ({ counter: counter(count), actor: actorId(actor) });

test('maps the old id of each imported event to its new id, and no other ids', async () => {
  const steps = fc.array(
    fc.record({
      gap: fc.integer({ min: 1, max: 3 }),
      oldActor: fc.integer({ min: 1, max: 2 }),
      newGap: fc.integer({ min: 1, max: 2 }),
    }),
    { maxLength: 60 },
  );
  await fc.assert(
    fc.property(steps, (events) => {
      const ids = new ImportedIds();
      const expected = new Map<string, EventId>();
      let [oldCounter, newCounter] = [0, 100];
      for (const { gap, oldActor, newGap } of events) {
        oldCounter += gap;
        newCounter += newGap;
        ids.add(idOf(oldCounter, oldActor), idOf(newCounter, 7));
        expected.set(formatEventId(idOf(oldCounter, oldActor)), idOf(newCounter, 7));
      }
      for (let sought = 1; sought <= oldCounter + 2; sought++) {
        for (const actor of [1, 2])
          assert.deepEqual(ids.find(idOf(sought, actor)), expected.get(formatEventId(idOf(sought, actor))));
      }
    }),
  );
});

test('discards earlier mappings when the old ids restart, which indicates another export', () => {
  const ids = new ImportedIds();
  for (const old of [1, 2, 3]) ids.add(idOf(old, 1), idOf(old + 10, 2));
  ids.add(idOf(2, 1), idOf(20, 2));
  assert.deepEqual(ids.find(idOf(2, 1)), idOf(20, 2));
  assert.equal(ids.find(idOf(1, 1)), undefined);
  assert.equal(ids.find(idOf(3, 1)), undefined);
});

test('evicts the oldest id mappings at the limit', () => {
  const ids = new ImportedIds();
  const stretches = LIMITS.importedStretches + 1;
  for (let at = 1; at <= stretches; at++) ids.add(idOf(at * 2, 1), idOf(at, 1));
  assert.equal(ids.find(idOf(2, 1)), undefined);
  assert.deepEqual(ids.find(idOf(stretches * 2, 1)), idOf(stretches, 1));
  assert.deepEqual(ids.find(idOf(stretches * 2 - 1000, 1)), idOf(stretches - 500, 1));
});
