import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RebuildStatus } from '../../../src/stream/event-index/upkeep/rebuild-status.js';

test('a conversion estimates the time of indexing, but not of its last merge', () => {
  let nowMs = 0;
  const reports = [];
  const observer = { rebuilding: (_kind, _events, progress) => reports.push(progress) };
  const status = new RebuildStatus({}, { nowMs: () => nowMs }, observer, () => false);
  for (const unconvertedEvents of [2000, 1000, 1]) {
    status.rebuilder = { unrepairedEvents: 0, unconvertedEvents };
    status.update();
    nowMs += 10_000;
  }
  assert.deepEqual(reports, [
    '0% done, 2000 events left',
    '50% done, 1000 events and about 10 s left',
    '99% done, writing the final files',
  ]);
});
