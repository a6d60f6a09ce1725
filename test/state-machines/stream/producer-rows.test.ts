import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NO_ROW, ProducerRows } from '../../../src/state-machines/stream/producer-rows.ts';
import { fc } from '../../support/fast-check.ts';

test('behaves like a Map under random additions and deletions', async () => {
  const id = fc.oneof(
    fc.integer({ min: 1, max: 60 }),
    fc.integer({ min: 0, max: 60 }).map((high) => 7 + high * 2 ** 32),
  );
  const step = fc.record({ id, isAdded: fc.boolean() });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 300 }), (steps) => {
      const [rows, model] = [new ProducerRows(), new Map<number, number>()];
      for (const [row, { id: each, isAdded }] of steps.entries()) {
        if (!isAdded) rows.delete(each);
        else if (rows.get(each) === NO_ROW) rows.add(each, row);
        if (!isAdded) model.delete(each);
        else if (!model.has(each)) model.set(each, row);
      }
      assert.equal(rows.size, model.size);
      for (const { id: each } of steps) assert.equal(rows.get(each), model.get(each) ?? NO_ROW);
    }),
  );
});

test('sequential ids and ids that differ only in their high bits do not degrade lookups', () => {
  const count = 65_536;
  for (const idOf of [(at: number) => at + 1, (at: number) => at * 2 ** 32 + 1, (at: number) => (at + 1) * 4096]) {
    const rows = new ProducerRows();
    for (let at = 0; at < count; at++) rows.add(idOf(at), at);
    // This would take minutes if the ids collided into one probe sequence.
    for (let at = 0; at < count; at += 2) rows.delete(idOf(at));
    for (let at = 0; at < count; at++) assert.equal(rows.get(idOf(at)), at % 2 === 0 ? NO_ROW : at);
  }
});
