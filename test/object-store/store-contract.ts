import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type { ObjectStore } from '../../src/object-store/index.ts';

/** Checks what every store must do. The store must be empty. */
export async function checkStore(store: ObjectStore): Promise<void> {
  const keys = async (prefix: string) => (await store.list(prefix)).map(({ key }) => key);
  assert.deepEqual([await keys(''), await store.folders(''), await store.get('a/1')], [[], [], undefined]);
  const large = randomBytes(700_000);
  for (const key of ['b', 'a/x/k=1', 'a-b/1', 'a/1']) await store.put(key, Buffer.from(key));
  await store.put('a/1', large);
  await store.put('a/0', Buffer.alloc(0));
  assert.ok(large.equals(await store.get('a/1')));
  assert.deepEqual([String(await store.get('a/x/k=1')), String(await store.get('a/0'))], ['a/x/k=1', '']);
  assert.deepEqual(await keys(''), ['a-b/1', 'a/0', 'a/1', 'a/x/k=1', 'b']);
  assert.deepEqual([await store.folders(''), await store.folders('a/')], [['a', 'a-b'], ['x']]);
  const [empty, full] = await store.list('a/');
  assert.equal(full.bytes - empty.bytes, large.byteLength);
  for (const key of ['a/1', 'a/1', 'never/there']) await store.delete(key);
  assert.deepEqual([await keys('a/'), await store.get('a/1')], [['a/0', 'a/x/k=1'], undefined]);
  for (const key of ['../out', 'a//b', '']) await assert.rejects(store.get(key), { code: 'INVALID_ARGUMENT' });
}
