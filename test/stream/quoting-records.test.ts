import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, term } from '../../src/base/index.ts';
import { appendCommand, encodeProgress, type GroupProgress, NO_EVENTS } from '../../src/state-machines/stream/index.ts';
import { mayQuoteEvents } from '../../src/stream/erasure/quoting-records.ts';
import { sealedCommand } from './sealed-command.ts';

function quotes(fields: Partial<GroupProgress>): boolean {
  const group = { group: 'mail', generation: 1 };
  const counts = { position: 0, acknowledged: 0, parked: 0, skipped: 0 };
  const payload = encodeProgress({ ...group, ...counts, settled: [], failed: [], ...fields });
  const progress = { ...group, term: term(1), payload };
  return mayQuoteEvents(sealedCommand(appendCommand(actorId(1), { body: NO_EVENTS, progress })));
}

test("a group's progress needs a purge if it names a deferred namespace", () => {
  assert.equal(quotes({ deferred: [['/people/ann', 7]] }), true);
  assert.equal(quotes({ deferred: [] }), false);
  assert.equal(quotes({}), false);
});
