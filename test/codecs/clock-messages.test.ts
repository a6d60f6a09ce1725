import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';
import {
  type ClockMessage,
  clockMessageFromProto,
  clockMessageToProto,
  decodeMessage,
  frameOf,
  isAllClocks,
  nodeHeartbeat,
  peerMessageFromProto,
  proto,
} from '../../src/codecs/index.ts';

const QUESTION: ClockMessage = { type: 'clock-request', requestId: 1_700_000_000_001 };
const ANSWER: ClockMessage = { type: 'clock-answer', requestId: 7, utcMs: 1_700_000_000_000 };

test('clock requests and responses round-trip through protobuf', () => {
  for (const message of [QUESTION, ANSWER]) {
    const bytes = proto.DeliverRequest.encode(clockMessageToProto(message)).finish();
    assert.deepEqual(clockMessageFromProto(decodeMessage(proto.DeliverRequest, bytes)), message);
  }
  assert.equal(clockMessageFromProto(nodeHeartbeat()), undefined);
});

test('rejects an out-of-range time, and a clock message decoded as a Raft message', () => {
  const refused = (run: () => unknown): void =>
    assert.throws(run, (error: unknown) => error instanceof FlotillaError && error.code === 'INVALID_ARGUMENT');
  refused(() => clockMessageFromProto(clockMessageToProto({ ...ANSWER, utcMs: 8_640_000_000_000_001 })));
  refused(() => peerMessageFromProto(clockMessageToProto(QUESTION)));
  refused(() => peerMessageFromProto(clockMessageToProto(ANSWER)));
});

test('isAllClocks is true only if every message in the frame is a clock message', () => {
  const [question, answer] = [clockMessageToProto(QUESTION), clockMessageToProto(ANSWER)];
  assert.equal(isAllClocks(frameOf([question, answer])), true);
  assert.equal(isAllClocks(frameOf([question, nodeHeartbeat()])), false);
  assert.equal(isAllClocks(frameOf([nodeHeartbeat(), question])), false);
});
