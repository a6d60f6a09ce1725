import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type ClientTraits, legacyReleaseOf, sendsOptionalZeros } from '../../src/grpc/compat/client-release.js';

function client(userAgent: string, windowMebibytes: number, version?: string): ClientTraits {
  const headers: Record<string, string | undefined> = { 'user-agent': userAgent, 'flotilla-client-version': version };
  return { metadata: (key) => headers[key], windowBytes: windowMebibytes * 2 ** 20 };
}

const NODE = 'grpc-node-js/1.14.7';
const PYTHON = 'grpc-python/1.51.1';

/** Returns the release detected on a cluster created by release a8c31cb, and on one created by a later release. */
const releasesOf = (call: ClientTraits) => [legacyReleaseOf(call, true), legacyReleaseOf(call, false)];

test('the packaged clients are recognized on any cluster', () => {
  assert.deepEqual(releasesOf(client(NODE, 8)), ['a8c31cb', 'a8c31cb']);
  assert.deepEqual(releasesOf(client(NODE, 3)), ['ad8c9e0', 'ad8c9e0']);
});

test('a client without a version header is assumed to be from the release that created the cluster', () => {
  for (const call of [client(PYTHON, 8), client(NODE, 1)]) assert.deepEqual(releasesOf(call), ['a8c31cb', 'ad8c9e0']);
  assert.deepEqual(releasesOf(client(NODE, 8, '0.2.0')), [undefined, undefined]);
});

test('zeros count as explicit values only from old clients that omit unset fields', () => {
  assert.equal(sendsOptionalZeros(client(PYTHON, 4), 'ad8c9e0'), true);
  assert.equal(sendsOptionalZeros(client(NODE, 8), 'a8c31cb'), true);
  assert.equal(sendsOptionalZeros(client(NODE, 1), 'ad8c9e0'), false);
  assert.equal(sendsOptionalZeros(client(PYTHON, 4, '0.2.0'), undefined), false);
});
