import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.js';
import { KEY_HASH_BYTES } from '../../../src/event/index.js';
import { packBody } from '../../../src/wire/index.js';
import { trackPromise } from '../../support/fakes/group-parts.js';
import { deposit, filled } from './filled-stream.js';

const hashOf = (key: number) => createHash('sha256').update(`${key}`).digest().subarray(0, KEY_HASH_BYTES);

test('an old idempotency key costs one log read and an unused one none, also after a purge', async (t) => {
  const { recentKeys } = LIMITS;
  t.after(() => Object.assign(LIMITS, { recentKeys }));
  Object.assign(LIMITS, { recentKeys: 16 });
  const { cluster, stream, storage, files } = await filled(deposit, 4096, 0);
  // Concurrent lookups can finish in any order, and each key must get its own counter.
  for (let key = 1; key <= 300; key++) {
    trackPromise(stream.submit(packBody([deposit(key)]), { key: { hash: hashOf(key) } }));
    await cluster.propagateCommit();
  }
  const find = async (key: number) => {
    storage.readRequests = 0;
    const { found } = await stream.keys.claim({ hash: hashOf(key) }, packBody([deposit(key)]));
    return [found?.firstCounter, storage.readRequests];
  };
  const purge = trackPromise(stream.index.purge({ through: 1, counters: [[1, 200]] }).then(() => true));
  await cluster.advanceUntil('the index is purged', 5000, () => purge.value === true);
  assert.deepEqual(
    [await find(1), await find(155), await find(270), await find(301)],
    [
      [1, 1],
      [155, 1],
      [270, 1],
      [undefined, 0],
    ],
  );
  const findAmong = async (own: number, ...others: number[]) =>
    (await stream.keys.claim({ hash: hashOf(own), aliases: others.map(hashOf) }, packBody([deposit(own)]))).found;
  assert.equal((await findAmong(301, 302, 155))?.firstCounter, 155, 'an alias is found');
  assert.equal((await findAmong(155, 300, 1))?.firstCounter, 155, "the caller's own hash takes precedence");

  const unavailable = t.mock.method(stream.index, 'query', async () => undefined);
  const [, readsOfScan] = await find(301);
  storage.readRequests = 0;
  assert.deepEqual([await findAmong(301, 302, 303), storage.readRequests], [undefined, readsOfScan]);
  assert.equal((await findAmong(301, 155, 1))?.firstCounter, 155, 'one scan keeps the precedence');
  unavailable.mock.restore();

  await cluster.advance(LIMITS.indexIdleMs + 3 * LIMITS.indexTickMs);
  for (const { content } of files.files.values()) content.fill(1, 512);
  const afterCorruption = trackPromise(find(155));
  await cluster.advanceUntil('the index is rebuilt', 5000, () => afterCorruption.value !== undefined);
  assert.equal(afterCorruption.value[0], 155);
});
