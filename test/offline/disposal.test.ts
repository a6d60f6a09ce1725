import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';
import { withScratch } from '../../src/offline/locked-node.ts';

function failingToClose(): AsyncDisposable {
  return { [Symbol.asyncDispose]: () => Promise.reject(new FlotillaError('INTERNAL', 'closing failed')) };
}

test('failures to close do not hide the error that ended a command', async () => {
  const cause = new FlotillaError('DATA_LOSS', 'a segment is corrupt');
  const running = withScratch(async () => {
    await using _storage = failingToClose();
    await using _writer = failingToClose();
    throw cause;
  });
  await assert.rejects(running, (error) => error === cause);
});

test('a failure to close fails a command that had otherwise succeeded', async () => {
  const running = withScratch(async () => {
    await using _storage = failingToClose();
  });
  await assert.rejects(running, { code: 'INTERNAL', message: 'closing failed' });
});
