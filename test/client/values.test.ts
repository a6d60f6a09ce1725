/** Tests the client's encoding and decoding of values other than strings and bytes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { clientOf, cluster, code } from '../support/fakes/fake-cluster.ts';

test('a value round-trips as JSON or in the encoding of its content type', async () => {
  const client = clientOf((await cluster(1)).nodes);
  const order = { customer: 'ann', total: 42 };
  const contentType = 'application/msgpack';
  await client.append([
    { namespace: '/a', data: order },
    { namespace: '/a', data: order, contentType },
    { namespace: '/a', data: null },
    { namespace: '/a', data: '{}', contentType: 'application/json' },
    { namespace: '/a', data: 'ahoy', contentType: 'text/plain' },
    { namespace: '/a', data: 'ahoy' },
  ]);
  const read: unknown[] = [];
  for await (const event of client.read()) read.push([event.contentType, event.value()]);
  assert.deepEqual(read, [
    ['application/json', order],
    [contentType, order],
    ['application/json', null],
    ['application/json', {}],
    ['text/plain', 'ahoy'],
    [undefined, new TextEncoder().encode('ahoy')],
  ]);
});

test('value() throws UNEXPECTED_EVENT if the data does not match its content type', async () => {
  const client = clientOf((await cluster(1)).nodes);
  await client.produce({ namespace: '/a', data: '{', contentType: 'application/json' });
  for await (const event of client.read()) assert.throws(() => event.value(), code('UNEXPECTED_EVENT'));
});
