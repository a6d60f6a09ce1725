import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter, logIndex, term } from '../../src/base/index.js';
import { BATCH_HEADER_BYTES, NO_PRODUCER, writeBatchHeader } from '../../src/event/index.js';
import { withReadableLog } from '../../src/grpc/compat/older-backups.js';
import type { RecordKind } from '../../src/machine/index.js';
import { decodeAggregateSnapshot, encodeAggregateSnapshot } from '../../src/machine/stream/aggregate-snapshots.js';
import { versionRequiredByRecord } from '../../src/machine/stream/index.js';
import {
  EMPTY_LOG_TAIL,
  type LogRecord,
  openRecord,
  packBody,
  sealRecord,
  tailAfter,
  withPurgedPayload,
} from '../../src/wire/index.js';

function sealed(kind: RecordKind, payload: Uint8Array, eventCount = 0): LogRecord {
  const record = { kind, term: term(1), eventCount, payloadBytes: payload.byteLength };
  return sealRecord(EMPTY_LOG_TAIL, record, (target) => target.set(payload));
}

async function receivedBy(release: string, { bytes }: LogRecord): Promise<LogRecord> {
  const received: Uint8Array[] = [];
  const stream = withReadableLog(
    {
      whenOpen: () => undefined,
      send: ({ content }) => void received.push(...(content?.$case === 'records' ? content.value.records : [])),
    },
    { metadata: () => release },
  );
  await stream.send({ content: { $case: 'records', value: { records: [bytes] } } });
  return openRecord(received[0] ?? assert.fail());
}

test('0.2.0 receives a snapshot as the kind that it knows, with the same account and log position', async () => {
  for (let size = 0; size < 200; size++) {
    const place = { firstCounter: 1, lastId: { counter: counter(2), actor: actorId(1) }, lastIndex: logIndex(3) };
    const snapshot = {
      ...place,
      key: new Uint8Array(32).fill(1),
      state: new Uint8Array(size).fill(size),
      account: 'cluster',
    };
    const stored = sealed('attributed-snapshot', encodeAggregateSnapshot(snapshot));
    const copy = await receivedBy('0.2.0', stored);
    assert.equal(copy.kind, 'aggregate-snapshot');
    assert.deepEqual(tailAfter(copy), tailAfter(stored));
    assert.deepEqual(decodeAggregateSnapshot(copy.payload), snapshot);
    assert.deepEqual(await receivedBy('0.3.0', stored), stored);
  }
});

test('a record of a newer feature fails with a request to upgrade the backup program', async () => {
  const payload = new Uint8Array(8);
  const purged = withPurgedPayload(sealed('attributed-snapshot', payload), [payload], logIndex(9));
  for (const record of [sealed('erasure', payload), purged]) {
    await assert.rejects(receivedBy('0.2.0', record), {
      code: 'UPGRADE_NEEDED',
      message: /program that takes the backup/,
    });
    assert.deepEqual(await receivedBy('0.3.0', record), record);
  }
});

test('events with occurrence times are kept from 0.3.0, also after a purge', async () => {
  const { body, count, checksum } = packBody([{ namespace: '/a', data: new Uint8Array(0), occurredAt: 0 }]);
  const payload = Buffer.concat([Buffer.alloc(BATCH_HEADER_BYTES), body]);
  const place = { ...NO_PRODUCER, flags: 0, actor: actorId(1), baseCounter: counter(1), timestampMs: 1 };
  writeBatchHeader(payload, 0, { ...place, count, bodyLength: body.byteLength, bodyChecksum: checksum });
  const stored = sealed('events', payload, count);
  for (const record of [stored, withPurgedPayload(stored, [payload], logIndex(9))]) {
    assert.equal(versionRequiredByRecord(record), 6);
    await assert.rejects(receivedBy('0.3.0', record), { code: 'UPGRADE_NEEDED' });
    assert.deepEqual(await receivedBy('0.4.0', record), record);
  }
});
