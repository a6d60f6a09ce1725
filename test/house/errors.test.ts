import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { ERRORS } from '../../src/base/index.ts';
import { errorTextUses } from './error-text-rules.ts';

const GRPC_STATUSES = new Set([
  ...[
    'CANCELLED',
    'UNKNOWN',
    'INVALID_ARGUMENT',
    'DEADLINE_EXCEEDED',
    'NOT_FOUND',
    'ALREADY_EXISTS',
    'PERMISSION_DENIED',
  ],
  ...[
    'RESOURCE_EXHAUSTED',
    'FAILED_PRECONDITION',
    'ABORTED',
    'OUT_OF_RANGE',
    'INTERNAL',
    'UNAVAILABLE',
    'DATA_LOSS',
    'UNAUTHENTICATED',
  ],
]);

for (const [code, row] of Object.entries(ERRORS)) {
  test(`${code} maps to a valid gRPC status, HTTP status and exit code`, () => {
    assert.ok(GRPC_STATUSES.has(row.grpc), row.grpc);
    assert.ok(row.http >= 400 && row.http < 600, String(row.http));
    // Exit code 2 is reserved for usage errors, and 130 for an interrupted produce.
    assert.ok([1, 3, 4, 5].includes(row.exit), String(row.exit));
    assert.match(row.meaning, /^[A-Z].*\.$/);
    assert.ok(!row.meaning.includes('|'), 'a | would break the table');
  });
}

test('errors with an unknown outcome are not retryable', () => {
  assert.equal(ERRORS.OUTCOME_UNKNOWN.retryable, false);
  assert.equal(ERRORS.DEADLINE_EXCEEDED.retryable, false);
  assert.equal(ERRORS.OUTCOME_UNKNOWN.exit, 4);
});

test('only adapters depend on the text of an error', () => {
  assert.deepEqual(errorTextUses(fileURLToPath(new URL('../..', import.meta.url))), []);
});
