import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterKey, TokenKeys } from '../../src/security/index.ts';

test('a sealed cursor opens on any node that has the cluster key, and only unchanged and in its context', () => {
  const [key, next] = [ClusterKey.generate(), ClusterKey.generate()];
  const cursor = new TokenKeys(key).cursors.seal('12-34', 'orders');
  const { cursors } = new TokenKeys(next, key);
  assert.equal(cursors.open(cursor, 'orders'), '12-34');
  assert.ok(!Buffer.from(cursor, 'base64url').includes('12-34'));
  assert.equal(new TokenKeys(next).cursors.open(cursor, 'orders'), undefined);
  assert.equal(cursors.open(cursor, 'jobs'), undefined);
  for (const text of ['', 'x', cursor.slice(4), `${cursor}AAAA`]) assert.equal(cursors.open(text, 'orders'), undefined);
});
