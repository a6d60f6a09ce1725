import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { systemCopy } from '../../src/stream/base/system-copy.ts';

const data = Buffer.from('data');

test("a system copy keeps the event's attributes and original namespace, even at maximum length", () => {
  const event = { data, type: 'placed', metadata: new Map([['source', 'web']]) };
  const copyOf = (namespace: string) => systemCopy('/$dead', { ...event, namespace }, { 'dead-namespace': namespace });
  assert.equal(copyOf('/orders/1').namespace, '/$dead/orders/1');
  assert.equal(copyOf('orders').namespace, '/$dead/orders');
  const longest = `/${'n'.repeat(LIMITS.namespaceBytes - 1)}`;
  const { namespace, type, metadata } = copyOf(longest);
  assert.deepEqual([namespace, type], ['/$dead', 'placed']);
  assert.deepEqual(Object.fromEntries(metadata ?? []), { source: 'web', 'dead-namespace': longest });
});

test("a system copy keeps only the data and the reason if the event's metadata is too large", () => {
  const metadata = new Map(Array.from({ length: 2000 }, (_, n) => [`key-${n}`, 'v'.repeat(100)]));
  const copy = systemCopy('/$dead', { namespace: '/a', data, metadata }, { 'dead-reason': 'it is wrong' });
  assert.deepEqual(copy.data, data);
  assert.deepEqual(Object.fromEntries(copy.metadata ?? []), { 'dead-reason': 'it is wrong' });
});
