import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FilePosition } from '../../cli/import/file-cursor.ts';
import { type NewEvent, parseEventId } from '../../src/event/index.ts';

test('the digest of an imported file equals the one that release 0.4.0 stored', () => {
  const data = Buffer.from('{"total":40}');
  const events: NewEvent[] = [
    { namespace: '/orders/1', data },
    {
      namespace: '/orders/2',
      type: 'placed',
      contentType: 'application/json',
      occurredAt: 1_709_283_600_000,
      tags: ['vip', 'customer:7'],
      metadata: new Map(Object.entries({ source: 'shop', by: 'Zoë' })),
      parentId: parseEventId('5.3', 'parentId'),
      deliverAt: 1_900_000_000_000,
      data,
    },
    { namespace: '/orders/3', tags: ['vip'], delayMs: 60_000, data },
  ];
  const position = new FilePosition(0);
  assert.deepEqual(
    events.map((event, at) => position.advance([{ id: undefined, line: at + 1, event }]).digest),
    [
      'fezf2Gpqc3ln9XYV0YshsK8m3w88_HifSY45nErosKM',
      'IiTuL-T5L40pzH4ZIdpoVNs0EDs-MTjgzb4YlNdnc98',
      'p6NL-zQ8xlIl2nDsKCZ37mqOpwLK39O3rgxWQ2Xk-WE',
    ],
  );
});
