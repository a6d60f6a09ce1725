import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type ErrorReason, errorFromRecord, FlotillaError } from '../../src/base/index.ts';
import { decodeMessage, encodeMessage, failureFromProto, failureToProto, proto } from '../../src/codecs/index.ts';
import { budgetExhausted } from '../../src/grpc-transport/port-connections.ts';
import { errorFromStatus, statusFromError } from '../../src/grpc-transport/status.ts';
import { problemOf } from '../../src/http/server/problem.ts';
import type { TokenKeys } from '../../src/security/index.ts';
import { authenticate } from '../../src/service/auth/authenticate.ts';
import { requireIncarnation } from '../../src/service/context/streams.ts';
import { AppendWindow } from '../../src/service/produce/append-window.ts';

test('trailers, Failure messages and HTTP problems carry the reason, whatever the wording', () => {
  const error = new FlotillaError('TOO_MANY_REQUESTS', 'any wording', { reason: 'APPEND_OVERLOAD' });
  const failure = decodeMessage(proto.Failure, encodeMessage(proto.Failure, failureToProto(error)));
  assert.equal(errorFromStatus(statusFromError(error), { address: 'a:1' }).reason, 'APPEND_OVERLOAD');
  assert.equal(failureFromProto(failure).reason, 'APPEND_OVERLOAD');
  assert.equal(problemOf(error).reason, 'APPEND_OVERLOAD');
});

test('ignores an unknown error reason from a later release', () => {
  const error = errorFromRecord({ code: 'NOT_FOUND', message: 'x', reason: 'LATER' });
  assert.deepEqual([error.code, 'reason' in error], ['NOT_FOUND', false]);
});

const FAILING_CALLS: Partial<Record<ErrorReason, () => unknown>> = {
  MALFORMED_MESSAGE: () => decodeMessage(proto.Failure, Uint8Array.of(0x0a, 0x05)),
  INVALID_TOKEN: () =>
    authenticate({ authorization: 'Basic x', hasClusterKey: false }, { apiKeys: [], users: [] }, {} as TokenKeys),
  INCARNATION_MISMATCH: () =>
    requireIncarnation({ group: { incarnation: 'a', hasLeaderContact: true } } as never, 'b', 'producer.incarnation'),
  APPEND_OVERLOAD: () => {
    const window = new AppendWindow(() => undefined);
    void window.track('a', 2 ** 31, new Promise<void>(() => undefined));
    window.requireRoom('a');
  },
  CONNECTION_LIMIT: () => {
    throw budgetExhausted('grpc_connections', { used: 1, limit: 1 });
  },
};

for (const [reason, call] of Object.entries(FAILING_CALLS))
  test(`a node reports ${reason}`, () => {
    assert.throws(call, { reason });
  });
