/** Tests that the typed client validates events at run time, even for untyped callers. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as v from 'valibot';
import { defineEvents, type FlotillaError } from '../../../src/client/index.ts';
import { clientOf, cluster } from '../../support/fakes/fake-cluster.ts';
import { shop } from './shop.ts';

const rejection = (code: string, message: RegExp) => (error: FlotillaError) => {
  assert.equal(error.code, code);
  assert.match(error.message, message);
  return true;
};

test("reads return each event's data and namespace parameters", async () => {
  const client = clientOf((await cluster(1)).nodes);
  const typed = client.typed(shop);
  const { id } = await typed.produce({ namespace: '/orders/7/placed', data: { customer: 'ann', total: 42 } });
  await typed.append([
    { namespace: '/orders/7/paid', data: { by: 'card' }, contentType: 'application/msgpack', parentId: id },
    { namespace: '/ticks' },
  ]);
  await client.produce({ namespace: '/others' });
  const read = [];
  for await (const { template, params, data, parentId } of typed.read())
    read.push({ template, params, data, parentId });
  assert.deepEqual(read, [
    {
      template: '/orders/{id}/placed',
      params: { id: '7' },
      data: { customer: 'ann', total: 42 },
      parentId: undefined,
    },
    { template: '/orders/{id}/paid', params: { id: '7' }, data: { by: 'card' }, parentId: id },
    { template: '/ticks', params: {}, data: undefined, parentId: undefined },
  ]);
  assert.deepEqual((await typed.get(id)).data, { customer: 'ann', total: 42 });
});

test('does not append events that do not match a definition', async () => {
  const { nodes, log } = await cluster(1);
  const typed = clientOf(nodes).typed(shop);
  const cases: readonly (readonly [unknown, RegExp])[] = [
    [undefined, /^events\[0\]: must be an object/],
    [{ namespace: 5 }, /^events\[0\]\.namespace: must be a string/],
    [
      { namespace: '/orders/7' },
      /^events\[0\]\.namespace: "\/orders\/7" does not match any of \/orders\/\{id\}\/placed, /,
    ],
    [{ namespace: '/orders/7/8/placed' }, /does not match any of/],
    [{ namespace: '/orders//placed' }, /does not match any of/],
    [{ namespace: '/orders/.7/placed' }, /does not match any of/],
    [{ namespace: '/orders/7/paid', data: { by: 'cheque' } }, /^events\[0\]\.data: by: /],
    [{ namespace: '/orders/7/paid' }, /^events\[0\]\.data: /],
    [{ namespace: '/orders/7/paid', data: new Map() }, /^events\[0\]\.data: it can't be written as application\/json/],
  ];
  for (const [event, message] of cases)
    await assert.rejects(typed.produce(event as never), rejection('INVALID_ARGUMENT', message));
  await assert.rejects(typed.append({} as never), rejection('INVALID_ARGUMENT', /^events: /));
  assert.equal(log.batches.length, 0);
});

test('an event that does not match its definition fails the read, and the error names it', async () => {
  const client = clientOf((await cluster(1)).nodes);
  const receipt = await client.append([
    { namespace: '/orders/7/paid', data: { by: 'card' } },
    { namespace: '/orders/7/paid', data: { by: 'cheque' } },
    { namespace: '/orders/7/paid', data: '{' },
  ]);
  const events = client.typed(shop).read();
  assert.deepEqual((await events.next()).value?.data, { by: 'card' });
  await assert.rejects(
    events.next(),
    rejection('UNEXPECTED_EVENT', new RegExp(`^event ${receipt.lastId.slice(0, 19)}2.*by: `)),
  );
  assert.deepEqual(await events.next(), { done: true, value: undefined });
  await assert.rejects(client.typed(shop).get(receipt.lastId), rejection('UNEXPECTED_EVENT', /can't be read as/));
});

test('rejects invalid or ambiguous event definitions', () => {
  const any = v.any();
  const cases: readonly (readonly [unknown, RegExp])[] = [
    [null, /^schemas: /],
    [{ '/a': 5 }, /^\/a: the schema must implement Standard Schema/],
    [{ '/a/{id}': any, '/{name}/b': any }, /^\/a\/\{id\} and \/\{name\}\/b can match the same namespace/],
    [{ '/a/{id}/{id}': any }, /a parameter appears twice/],
    [{ '/a/x{id}': any }, /fills a whole path component/],
    [{ '/a/*': any }, /fills a whole path component/],
  ];
  for (const [schemas, message] of cases)
    assert.throws(() => defineEvents(schemas as never), rejection('INVALID_ARGUMENT', message));
});

test('stored JSON may have a byte order mark or a replacement character, but no invalid bytes', async () => {
  const client = clientOf((await cluster(1)).nodes);
  const typed = client.typed(defineEvents({ '/texts': v.string() }));
  const read = async (data: string | Uint8Array): Promise<string> => {
    const { id } = await client.produce({ namespace: '/texts', data, contentType: 'application/json' });
    return (await typed.get(id)).data;
  };
  assert.deepEqual([await read('\ufeff"a"'), await read('"\ufffd"')], ['a', '\ufffd']);
  for (const data of [Uint8Array.of(0x22, 0xff, 0x22), '"a', ''])
    await assert.rejects(read(data), rejection('UNEXPECTED_EVENT', /can't be read as application\/json/));
});

test('punctuation in a template matches only itself', () => {
  const { catalog } = defineEvents({ '/a.b/(c|d)+/^$\\]/{id}': {} });
  const names = ['/a.b/(c|d)+/^$\\]/7', '/aXb/(c|d)+/^$\\]/7', '/a.b/c/^$\\]/7', '/a.b/(c|d)+/^$\\]/.7'];
  assert.deepEqual(
    names.map((name) => catalog.kindAt(name)?.match(name)),
    [{ id: '7' }, undefined, undefined, undefined],
  );
});
