import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { packBody } from '../../../src/codecs/index.ts';
import { KEY_HASH_BYTES } from '../../../src/event/index.ts';
import { recordWithKey } from '../../../src/stream/event-index/keys/idempotency-keys.ts';
import { trackPromise } from '../../support/fakes/group-parts.ts';
import { deposit, filled, finished } from './filled-stream.ts';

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

test('a command and its retries search the index once, and still find a key that was used meanwhile', async (t) => {
  const { recentKeys } = LIMITS;
  t.after(() => Object.assign(LIMITS, { recentKeys }));
  Object.assign(LIMITS, { recentKeys: 16 });
  const { cluster, stream } = await filled(deposit, 4096, 0);
  const body = packBody([deposit(0)]);
  const use = async (first: number, last: number) => {
    for (let key = first; key <= last; key++)
      await finished(cluster, stream.submit(body, { key: { hash: hashOf(key) } }));
  };
  await use(1, 50);
  const { mock } = t.mock.method(stream.index, 'query');
  await finished(cluster, Promise.all([51, 51, 51].map((key) => stream.keys.find(hashOf(key)))));
  await use(51, 51);
  assert.equal(mock.callCount(), 1);

  const key = { hash: hashOf(1000), aliases: [hashOf(52)] };
  const find = async () => (await finished(cluster, stream.keys.find(key.hash, key.aliases)))?.firstCounter;
  assert.equal(await find(), undefined);
  await use(52, 100);
  assert.equal(await find(), 52);
  assert.equal((await stream.keys.claim(key, body)).found?.firstCounter, 52);
  assert.deepEqual([await find(), await find()], [52, 52]);
});

test('a key is looked up in all runs at once, and the oldest use wins', async () => {
  let [running, most] = [0, 0];
  const parts = [1, 2, 3, 4].map((index) => {
    const visit = async (_key, _span, _backwards, visitor) => {
      most = Math.max(most, ++running);
      await Promise.resolve();
      running--;
      if (index > 1) visitor({ index });
    };
    return { after: index - 1, tail: { index }, cursor: () => ({ visit }) };
  });
  assert.deepEqual([await recordWithKey(parts, hashOf(1), { from: 1, to: 4 }), most], [2, 4]);
});
