import assert from 'node:assert/strict';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import { actorId, counter, present, term } from '../../src/base/index.ts';
import { EMPTY_LOG_TAIL, partsOf } from '../../src/codecs/index.ts';
import {
  BATCH_HEADER_BYTES,
  DIGESTS_FLAG,
  encodeKeyBody,
  KEY_FLAG,
  keysIn,
  NO_PRODUCER,
  PROGRESS_FLAG,
  SCHEDULE_FLAG,
  writeBatchHeader,
} from '../../src/event/index.ts';
import { examineRecord } from '../../src/offline/repair/salvage/found-records.ts';
import { resealed } from '../../src/offline/repair/salvage/placeholders.ts';
import { salvagedAfter } from '../../src/offline/repair/salvage/salvaged-record.ts';

function part(flags: number, base: number, content: string | Uint8Array): Buffer {
  const body = Buffer.from(content);
  const bytes = Buffer.concat([Buffer.alloc(BATCH_HEADER_BYTES), body]);
  const place = { actor: actorId(1), baseCounter: counter(base), timestampMs: 1, bodyLength: body.byteLength };
  const events = flags === 0 ? { count: 1, bodyChecksum: crc32(body) } : { count: 0, bodyChecksum: 0 };
  writeBatchHeader(bytes, 0, { flags, ...NO_PRODUCER, ...place, ...events });
  return bytes;
}

function key(base: number): Buffer {
  return part(KEY_FLAG, base, encodeKeyBody({ hash: Buffer.alloc(16, base), count: 1, digest: base }));
}

/** Salvages a record of four commands after corrupting these texts. */
function salvage(...texts: string[]) {
  const payload = Buffer.concat([
    ...[part(PROGRESS_FLAG, 1, 'acknowledgement'), part(0, 1, 'response')],
    ...[part(SCHEDULE_FLAG, 1, 'release'), part(0, 2, 'due copy')],
    ...[key(3), part(0, 3, 'payment')],
    ...[key(4), part(0, 4, 'refund')],
    part(DIGESTS_FLAG, 5, '[[3,7,7],[4,6,6]]'),
  ]);
  const sealed = resealed(EMPTY_LOG_TAIL, { kind: 'events', term: term(1), eventCount: 4, timeMs: 1 }, payload);
  const bytes = Buffer.from(sealed.bytes);
  for (const text of texts) bytes.write('#', bytes.indexOf(text));
  const { record, lostKeys, isUnreadable } = salvagedAfter(EMPTY_LOG_TAIL, present(examineRecord(bytes), 'no record'));
  const others = partsOf(record).filter(({ header }) => header.count === 0 && header.flags !== KEY_FLAG);
  const keys = keysIn(record.payload).map(({ firstCounter }) => firstCounter);
  return { keys, lostKeys, others: others.map(({ body }) => Buffer.from(body).toString()), isUnreadable };
}

test('a corrupt batch loses only its own key and digest', () => {
  const others = ['acknowledgement', 'release', '[[4,6,6]]'];
  assert.deepEqual(salvage('payment'), { keys: [4], lostKeys: [[3, 3]], others, isUnreadable: false });
});

test('a lost response or due copy is not recorded as delivered', () => {
  const others = ['[[3,7,7],[4,6,6]]'];
  assert.deepEqual(salvage('response', 'due copy'), { keys: [3, 4], lostKeys: [], others, isUnreadable: true });
});

test('if corruption reaches beyond event data, only the keys of intact batches are kept', () => {
  assert.deepEqual(salvage('payment', 'release'), { keys: [4], lostKeys: [[3, 3]], others: [], isUnreadable: true });
});
