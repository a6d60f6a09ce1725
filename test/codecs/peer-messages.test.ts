import assert from 'node:assert/strict';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import { actorId, FlotillaError, groupId, logIndex, term } from '../../src/base/index.ts';
import {
  decodeMessage,
  EMPTY_LOG_TAIL,
  encodeMembership,
  entryInfoOf,
  frameOf,
  type LogRecord,
  type LogTail,
  nodeHeartbeat,
  openRecord,
  peerMessageFromProto,
  peerMessageToProto,
  proto,
  requestsOf,
  sealRecord,
  tailAfter,
} from '../../src/codecs/index.ts';
import type { Message } from '../../src/raft/index.ts';

const GROUP = groupId(3);

function chain(terms: readonly number[], from: LogTail = EMPTY_LOG_TAIL): LogRecord[] {
  const records: LogRecord[] = [];
  let tail = from;
  for (const inTerm of terms) {
    const record = sealRecord(tail, { kind: 'no-op', term: term(inTerm), eventCount: 0, payloadBytes: 0 });
    records.push(record);
    tail = tailAfter(record);
  }
  return records;
}

const append = (records: readonly LogRecord[], previousIndex = 0, previousTerm = 0, inTerm = 5): Message => ({
  type: 'append',
  term: term(inTerm),
  previousIndex: logIndex(previousIndex),
  previousTerm: term(previousTerm),
  commitIndex: logIndex(0),
  entries: records.map(entryInfoOf),
});

function overTheWire(message: Message, records: readonly LogRecord[] = []) {
  const bytes = proto.DeliverRequest.encode(peerMessageToProto({ group: GROUP, message, records })).finish();
  return peerMessageFromProto(decodeMessage(proto.DeliverRequest, bytes));
}

const messages: readonly Message[] = [
  {
    type: 'vote-request',
    term: term(7),
    lastIndex: logIndex(9),
    lastTerm: term(6),
    preVote: true,
    leadershipTransfer: false,
  },
  {
    type: 'vote-request',
    term: term(2 ** 53 - 1),
    lastIndex: logIndex(0),
    lastTerm: term(0),
    preVote: false,
    leadershipTransfer: true,
  },
  { type: 'vote-response', term: term(7), granted: true, preVote: true },
  {
    type: 'snapshot',
    term: term(7),
    index: logIndex(12),
    indexTerm: term(6),
    offset: 512,
    totalBytes: 1024,
    digest: 'd'.repeat(64),
    data: new Uint8Array(512).fill(5),
  },
  { type: 'snapshot-result', term: term(7), index: logIndex(12), receivedBytes: 1024 },
  {
    type: 'append-result',
    term: term(7),
    accepted: false,
    index: logIndex(12),
    hintIndex: logIndex(4),
    hintTerm: term(2),
  },
  {
    type: 'append-result',
    term: term(7),
    accepted: true,
    index: logIndex(12),
    hintIndex: logIndex(0),
    hintTerm: term(0),
    passive: true,
    unapplied: 9,
  },
  { type: 'heartbeat', term: term(7), commitIndex: logIndex(3), round: 99, quiesce: false },
  { type: 'heartbeat', term: term(7), commitIndex: logIndex(3), round: 100, quiesce: true },
  { type: 'heartbeat-result', term: term(7), round: 99, quiesced: false },
  { type: 'heartbeat-result', term: term(7), round: 100, quiesced: true },
  { type: 'timeout-now', term: term(7) },
  { type: 'read-index-request', term: term(7), requestId: 1 },
  { type: 'read-index-response', term: term(7), requestId: 1, index: logIndex(0) },
];

for (const message of messages) {
  test(`a message of type ${message.type} round-trips through protobuf`, () => {
    assert.deepEqual(overTheWire(message), { group: GROUP, message, records: [] });
  });
}

test('replica ids round-trip through protobuf, and an original replica has none', () => {
  const ids = [undefined, 1, 2 ** 48 - 1];
  for (const message of [...messages, append([])])
    for (const fromReplica of ids)
      for (const toReplica of ids) {
        const sent = { ...message, fromReplica, toReplica };
        assert.deepEqual(overTheWire(sent).message, (fromReplica ?? toReplica) === undefined ? message : sent);
      }
});

test('a replica notice round-trips with no rejected id, with id 0 and with the largest id', () => {
  for (const rejected of [undefined, 0, 2 ** 48 - 1]) {
    const notice: Message = { type: 'replica-notice', term: term(0), rejected, fromReplica: 7, toReplica: undefined };
    assert.deepEqual(overTheWire(notice).message, notice);
  }
});

test('an append round-trips with its records decoded', () => {
  const records = chain([1, 1, 4]);
  const arrived = overTheWire(append(records), records);
  assert.deepEqual(arrived.message, append(records));
  assert.deepEqual(
    arrived.records.map(({ checksum }) => checksum),
    records.map(({ checksum }) => checksum),
  );
});

test('decoding an append extracts the configuration from a configuration record', () => {
  const one = actorId(1);
  const payload = encodeMembership({ voters: [one], outgoing: [], learners: [], members: [] });
  const record = sealRecord(
    EMPTY_LOG_TAIL,
    { kind: 'configuration', term: term(1), eventCount: 0, payloadBytes: payload.byteLength },
    (room) => payload.copy(room),
  );
  const { message } = overTheWire(append([record]), [record]);
  assert.ok(message.type === 'append');
  assert.deepEqual(message.entries[0]?.configuration?.voters, [one]);
});

test('rejects a malformed configuration record with INVALID_ARGUMENT', () => {
  const record = sealRecord(
    EMPTY_LOG_TAIL,
    { kind: 'configuration', term: term(1), eventCount: 0, payloadBytes: 3 },
    (room) => room.write('{"v'),
  );
  const request = peerMessageToProto({ group: GROUP, message: append([]), records: [record] });
  assert.throws(() => peerMessageFromProto(request), {
    code: 'INVALID_ARGUMENT',
    message: /record 1 holds no configuration/,
  });
});

const refused: readonly [
  string,
  () => readonly LogRecord[],
  Parameters<typeof append>[1]?,
  Parameters<typeof append>[2]?,
  Parameters<typeof append>[3]?,
][] = [
  ['gap between the previous index and the first record', () => chain([1, 1]).slice(1)],
  ['gap between records', () => chain([1, 1, 1]).filter((_, n) => n !== 1)],
  ['records in the wrong order', () => chain([1, 1]).reverse()],
  ['the same record twice', () => [...chain([1]), ...chain([1])]],
  ["a record of a later term than the sender's", () => chain([6])],
  ['a first record of an earlier term than the one before it', () => chain([1]), 0, 2],
  ['records from divergent logs', () => [...chain([1]), ...chain([2, 2]).slice(1)]],
];

for (const [what, records, previousIndex, previousTerm, inTerm] of refused) {
  test(`rejects an append: ${what}`, () => {
    const request = peerMessageToProto({
      group: GROUP,
      message: append([], previousIndex, previousTerm, inTerm),
      records: records(),
    });
    assert.throws(() => peerMessageFromProto(request), { code: 'INVALID_ARGUMENT', message: /does not follow/ });
  });
}

test('rejects any flipped bit in an appended record with a FlotillaError', () => {
  const [record] = chain([1]);
  assert.ok(record !== undefined);
  for (let bit = 0; bit < record.bytes.byteLength * 8; bit++) {
    const bytes = Buffer.from(record.bytes);
    bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
    const request = peerMessageToProto({ group: GROUP, message: append([]), records: [{ ...record, bytes }] });
    assert.throws(() => peerMessageFromProto(request), FlotillaError, `bit ${bit}`);
  }
});

test('rejects an invalid record with INVALID_ARGUMENT even if its checksum is correct', () => {
  const [record] = chain([1]);
  assert.ok(record !== undefined);
  // Set the index to 2^64 - 1 and recompute the checksum.
  const bytes = Buffer.from(record.bytes);
  bytes.fill(0xff, 8, 16);
  bytes.writeUInt32LE(crc32(bytes.subarray(52), crc32(bytes.subarray(0, 48))), 48);
  assert.doesNotThrow(() => openRecord(bytes));
  const request = peerMessageToProto({ group: GROUP, message: append([]), records: [{ ...record, bytes }] });
  assert.throws(() => peerMessageFromProto(request), { code: 'INVALID_ARGUMENT' });
});

test('rejects an unknown message type', () => {
  assert.throws(() => peerMessageFromProto({ group: 1, message: undefined, more: [], replicas: undefined }), {
    code: 'INVALID_ARGUMENT',
  });
});

test('unpacking a frame returns its requests in order and skips node heartbeats', () => {
  const requests = messages.map((message) => peerMessageToProto({ group: GROUP, message, records: [] }));
  const bytes = proto.DeliverRequest.encode(frameOf([nodeHeartbeat(), ...requests])).finish();
  const arrived = requestsOf(decodeMessage(proto.DeliverRequest, bytes)).map(peerMessageFromProto);
  assert.deepEqual(
    arrived.map(({ message }) => message),
    messages,
  );
});

test('a frame with a single request encodes the same as that request', () => {
  const request = peerMessageToProto({ group: GROUP, message: { type: 'timeout-now', term: term(7) }, records: [] });
  assert.deepEqual(
    proto.DeliverRequest.encode(frameOf([request])).finish(),
    proto.DeliverRequest.encode(request).finish(),
  );
});

test('rejects a nested frame', () => {
  const request = peerMessageToProto({ group: GROUP, message: { type: 'timeout-now', term: term(7) }, records: [] });
  assert.throws(() => requestsOf(frameOf([request, frameOf([request, request])])), { code: 'INVALID_ARGUMENT' });
});

test('rejects a node heartbeat decoded as a Raft message', () => {
  assert.throws(() => peerMessageFromProto(nodeHeartbeat()), { code: 'INVALID_ARGUMENT' });
});
