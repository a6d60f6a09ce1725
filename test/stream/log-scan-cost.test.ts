import assert from 'node:assert/strict';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import { term } from '../../src/base/index.ts';
import { batchesOf, EMPTY_LOG_TAIL, eventsOf, packBody, sealRecord, tailAfter } from '../../src/codecs/index.ts';
import { compileGlob } from '../../src/event/index.ts';
import { type CommittedLog, UNSLICED } from '../../src/stream/base/ports.ts';
import type { LinkReader } from '../../src/stream/event-index/links/link-reader.ts';
import type { Links } from '../../src/stream/event-index/links/links.ts';
import { applyAddedTags } from '../../src/stream/event-index/links/tagged-records.ts';
import { ForwardScan } from '../../src/stream/event-index/query/forward-scan.ts';
import { storedBatch } from '../codecs/event-arbitrary.ts';

/** Each record has two events, of which the second uses every optional column. */
function recordsOf(length: number) {
  const plain = { namespace: '/a', data: Buffer.from('1') };
  const attributes = { type: 't', contentType: 'text/plain', metadata: new Map([['k', 'v']]), tags: ['b'] };
  const body = packBody([plain, { ...plain, ...attributes, occurredAt: 5, delayMs: 1000 }]);
  let tail = EMPTY_LOG_TAIL;
  return Array.from({ length }, () => {
    const { bytes } = storedBatch(body, { baseCounter: tail.nextCounter, actor: 7, timestampMs: 1234 });
    const header = { kind: 'events', term: term(1), eventCount: 2, payloadBytes: bytes.length } as const;
    const record = sealRecord(tail, header, (payload) => payload.set(bytes));
    tail = tailAfter(record);
    return record;
  });
}

test('a forward scan starts with a small step, and limits the records of later ones', async () => {
  const records = recordsOf(4000);
  const scan = new ForwardScan({ read: (from, to) => records.slice(from - 1, to) } as CommittedLog);
  const steps: number[] = [];
  for (let from = 1; from <= records.length; from += steps.at(-1) ?? 0)
    steps.push((await scan.read({ from, to: records.length })).length);
  assert.deepEqual(steps, [64, 128, 256, 512, 1024, 1024, 992]);
});

for (const [kind, counters] of [
  ['records', [3, 40]],
  ['events', [1, 4, 5, 8, 9, 12, 13]],
] as const)
  test(`a scan returns ${kind} if ${counters.length} of 20 records have added tags`, async () => {
    const records = recordsOf(20);
    const links: Links = new Map(counters.map((counter) => [counter, ['a']]));
    const reader = { between: async () => links } as unknown as LinkReader;
    const scanned = { kind: 'records', records, through: EMPTY_LOG_TAIL.index } as const;
    const found = await applyAddedTags(reader, scanned, { namespaces: compileGlob('/*') }, UNSLICED);
    const expected = records
      .flatMap(batchesOf)
      .flatMap((batch) => eventsOf(batch))
      .map((event) => (links.has(event.id.counter) ? { ...event, tags: ['a', ...(event.tags ?? [])] } : event));
    assert.equal(found.kind, kind);
    if (found.kind === 'events') return assert.deepEqual(found.events, expected);
    const batches = found.records.flatMap(batchesOf);
    assert.deepEqual(
      batches.flatMap((batch) => eventsOf(batch)),
      expected,
    );
    for (const { header, body } of batches) assert.equal(header.bodyChecksum, crc32(body));
    assert.equal(found.records.filter((record) => !records.includes(record)).length, counters.length);
  });
