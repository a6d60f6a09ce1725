import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CounterSet, logIndex } from '../../src/base/index.ts';
import type { LogRecord } from '../../src/codecs/index.ts';
import { directoryAfter, type LinkDirectory } from '../../src/state-machines/stream/index.ts';
import { findErasedLinks } from '../../src/stream/erasure/erased-links.ts';
import { encodeLinks } from '../../src/stream/event-index/links/links.ts';

/** Record `1000 n` adds a tag to the events `n` and `n + 1000`, so that all extents overlap. */
async function find(counter: number, missingIndex = 0): Promise<CounterSet> {
  const records = new Map<number, LogRecord>();
  let directory: LinkDirectory | undefined;
  for (let event = 1; event <= 500; event++) {
    const payload = encodeLinks(new Map([event, event + 1000].map((each) => [each, ['tag']])), directory);
    const record = { kind: 'tag-links', index: logIndex(1000 * event), payload } as LogRecord;
    if (record.index !== missingIndex) records.set(record.index, record);
    directory = directoryAfter(directory, record);
  }
  const read = async (index: number) => records.get(index);
  return findErasedLinks(directory?.extents ?? [], {
    counters: CounterSet.of([counter]),
    purgedThrough: logIndex(0),
    read,
  });
}

test('a purge searches only the link records that name an erased event', async () => {
  assert.deepEqual([...(await find(1250)).ranges()], [[250_000, 250_000]]);
  assert.deepEqual([...(await find(700)).ranges()], []);
});

test('a purge finds a link before a break in the chain of records', async () => {
  assert.ok((await find(1, 2000)).has(1000));
});
