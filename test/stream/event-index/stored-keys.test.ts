/**
 * The keys as release 0.5.0 stores them. Other tests read only what the same build wrote, so they pass with any hash.
 * Different bytes need a new index format, or queries would miss events in existing stores.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter, finish, logIndex } from '../../../src/base/index.ts';
import { EMPTY_LOG_TAIL, packBody } from '../../../src/codecs/index.ts';
import type { NewEvent } from '../../../src/event/index.ts';
import { appendCommand } from '../../../src/state-machines/stream/index.ts';
import { componentKeysOf, UNLISTED_COMPONENTS } from '../../../src/stream/event-index/keys/component-keys.ts';
import { hashKey, KEY_KINDS, linkKey, UNLISTED_TAGS } from '../../../src/stream/event-index/keys/keys.ts';
import { FORMS } from '../../../src/stream/event-index/keys/posting.ts';
import { RecordKeys } from '../../../src/stream/event-index/keys/record-keys.ts';
import { scheduleKeysOf } from '../../../src/stream/event-index/keys/schedule-keys.ts';
import { Shapes, shapeOfGlob } from '../../../src/stream/event-index/keys/shapes.ts';
import { templateKeyOf } from '../../../src/stream/event-index/keys/template-keys.ts';
import { addBackReference } from '../../../src/stream/event-index/tree/back-references.ts';
import { MemoryTable } from '../../../src/stream/event-index/tree/memory-table.ts';
import { sealedCommand } from '../sealed-command.ts';

const EVENT: NewEvent = {
  namespace: '/orders/17/refunded',
  type: 'Refunded',
  tags: ['customer:zoë', 'shop:7'],
  parentId: { counter: counter(0x01_0203_0405_0607), actor: actorId(2) },
  data: Buffer.alloc(1),
};
const HASH = Uint8Array.of(0, 1, 0x7f, 0x80, 0xff);

const recordOf = (event: NewEvent) => sealedCommand(appendCommand(actorId(300), { body: packBody([event]) }));

function keysOf(write: (table: MemoryTable) => unknown): string[] {
  const table = new MemoryTable(EMPTY_LOG_TAIL, 0);
  const keys: string[] = [];
  write(table);
  table.visitAdded(0, (key) => keys.push(key));
  return keys.sort();
}

function backReferenceOf(width: number): string[] {
  const bounds = { index: 1, count: 2, first: 100_000, last: 100_000 + width, firstActor: 1, lastActor: 1 };
  const posting = { ...bounds, key: '/a', form: FORMS.log, bytes: Buffer.alloc(0), start: 0, end: 0 };
  return keysOf((table) => addBackReference(posting, table));
}

const KEYS: Record<string, () => readonly string[]> = {
  'an event': () => keysOf((table) => finish(new RecordKeys(recordOf(EVENT), table).adding())),
  'a scheduled event': () => [...scheduleKeysOf(recordOf({ ...EVENT, deliverAt: 1.8e12 }))],
  'words and ids': () => ['/Größe/v2/a1b2', '7//8'].flatMap((name) => componentKeysOf(name, '')),
  templates: () => ['/orders/17/paid', '/ü/a1b2'].flatMap((name) => templateKeyOf(name) ?? []),
  hashes: () => [hashKey(KEY_KINDS.snapshot, HASH), hashKey(KEY_KINDS.idempotency, HASH)],
  'a link': () => [linkKey('/a', 'z')],
  shapes: () => keysOf((table) => new Shapes().write(table, { after: logIndex(0), tail: EMPTY_LOG_TAIL })),
  'back references': () => [63, 64, 1023, 1024, 16_383, 16_384].flatMap(backReferenceOf),
  'unlisted events': () => [UNLISTED_TAGS, UNLISTED_COMPONENTS],
};

const STORED: Record<string, readonly string[]> = {
  'an event': [
    '0100000000000001',
    '0201020304050607',
    '078242120781398e09ac6a4ca2',
    '08637573746f6d65723a7a6fc3ab0082421207',
    '0873686f703a370082421207',
    '0b1aeb28b102040400',
    '0b325e96ec0104044381398e09ac6a4ca2',
    '0b62dc271e0304044381398e09ac6a4ca2',
    '2f6f72646572732f31372f726566756e646564',
  ],
  'a scheduled event': ['030001a3185c50000000000000000101', '04000000000000010001a3185c500001'],
  'words and ids': [
    '0b26030442010403a7',
    '0b974a4b21020403a7',
    '0bc8a7c0d7030403a7',
    '0b320ca3f600030000',
    '0b3d0cb54702030000',
  ],
  templates: ['0c2f6f72646572732f002f70616964', '0c2fc3bc2f00'],
  hashes: ['0500017f80ff', '0600017f80ff'],
  'a link': ['092f61007a'],
  shapes: ['0a'],
  'back references': [
    '1f0000000000061a2f61',
    '1f010000000000612f61',
    '1f010000000000612f61',
    '1f020000000000062f61',
    '1f020000000000062f61',
    '1f030000000000002f61',
  ],
  'unlisted events': ['08', '0b0000000000000000'],
};

for (const [name, keys] of Object.entries(KEYS))
  test(`the keys of ${name} keep their bytes`, () => {
    assert.deepEqual(
      keys().map((key) => Buffer.from(key, 'latin1').toString('hex')),
      STORED[name],
    );
  });

test('every kind of key is pinned', () => {
  const pinned = new Set(Object.values(STORED).flatMap((keys) => keys.map((key) => Buffer.from(key, 'hex')[0])));
  for (const [name, kind] of Object.entries(KEY_KINDS)) assert.ok(pinned.has(kind), name);
});

test('the shape of a namespace keeps its hashes', () => {
  assert.deepEqual(shapeOfGlob(EVENT.namespace), [1, 240, 554, 296]);
});
