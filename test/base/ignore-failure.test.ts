import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AssertionFailure, FlotillaError, ignoreFailure } from '../../src/base/index.ts';

test('ignoreFailure discards every error except a failed assertion', async () => {
  for (const error of [new FlotillaError('NOT_READY', 'later'), new Error('EIO'), undefined])
    assert.equal(await Promise.reject(error).catch(ignoreFailure), undefined);
  const failure = new AssertionFailure('an invariant is broken');
  await assert.rejects(Promise.reject(failure).catch(ignoreFailure), (error) => error === failure);
});
