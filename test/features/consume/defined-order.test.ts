/** Tests that each `orderBy` takes effect or is refused. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineEvents } from '../../../src/client/index.ts';
import { until } from '../../support/until.ts';
import { drain, setUp } from './release-fixture.ts';

const PAID = '/accounts/{account}/orders/{order}/paid';
type OrderBy = string | { tag: 'order' | 'account' };

const release = (orderBy?: OrderBy) =>
  defineEvents({ [PAID]: { tags: ({ params }) => ({ order: params.order, account: params.account }), orderBy } });
const stored = (key: OrderBy): unknown => (typeof key === 'string' ? key : { namespace: PAID, tag: `${key.tag}:` });

for (const [before, after] of [
  [{ tag: 'order' }, { tag: 'account' }],
  [{ tag: 'order' }, '/accounts/{account}'],
  ['/accounts/{account}/orders/{order}', '/accounts/{account}'],
] satisfies [OrderBy, OrderBy][])
  test(`${JSON.stringify(after)} replaces ${JSON.stringify(before)}; an old instance warns`, async (context) => {
    const { client, name, warnings } = await setUp(context);
    const old = client.typed(release(before));
    await old.group(name).create();
    assert.deepEqual(
      [(await client.typed(release(after)).group(name).create()).orderBy, warnings],
      [[stored(after)], []],
    );
    assert.deepEqual((await old.group(name).create()).orderBy, [stored(after)]);
    assert.match(warnings.join(), /set\(\{ order: 'entity' \}\)/);
    assert.deepEqual((await old.group(name, { applySettings: true }).create()).orderBy?.at(-1), stored(before));
  });

test('a template with several parameters needs orderBy, if the group orders it by entity', async (context) => {
  const { client, name, warnings } = await setUp(context);
  const store = client.typed(release().merge(defineEvents({ '/mails/{id}': {} })));
  await store.group('unordered', { order: 'none' }).create();
  await store.group('other', { glob: '/mails/*' }).create();
  assert.equal(warnings.join(), '');
  await store.group(name).create();
  assert.match(warnings.join(), /several parameters and no orderBy.*'\/accounts\/\{account\}\/orders\/\{order\}'/);
});

test('a group that follows both refuses an orderBy that another definition overrides', async (context) => {
  const { client, name, warnings } = await setUp(context);
  const store = client.typed(
    defineEvents({ '/a/{a}/b/{b}/x': { orderBy: '/a/{a}' }, '/a/{a}/b/{b}/y': { orderBy: '/a/{a}/b/{b}' } }),
  );
  const refusal = { code: 'INVALID_ARGUMENT', message: /\/x.orderBy: .*give both the same/ };
  await assert.rejects(store.group(name).create(), refusal);
  await assert.rejects(store.group(name).run(assert.fail as never), refusal);
  assert.deepEqual(await client.groups(), []);
  await store.group('unordered', { order: 'none' }).create();
  for (const [at, glob] of (['/a/{a}/b/{b}/x', '/a/*/b/*/x'] as const).entries())
    assert.deepEqual((await store.group(`one-${at}`, { glob }).create()).orderBy, ['/a/{a}']);
  assert.deepEqual(warnings, []);
});

test('a missing, repeated or unused order tag is refused, unless another program stored it', async (context) => {
  const { client, name, warnings } = await setUp(context);
  const orderBy = { tag: 'order' } as const;
  const events = defineEvents({
    '/fine/{id}': { tags: () => ({ order: 7 }), orderBy },
    '/optional/{id}': { tags: () => ({ order: undefined }), orderBy },
    '/separate/{id}': { tags: () => ({ order: 7 }), orderBy: '/separate/{id}' },
    '/several/{id}': { tags: () => ({ order: [7, 8] }), orderBy },
    '/misspelled/{id}': { tags: () => ({ order: 7 }), orderBy: { tag: 'orderId' } },
  });
  const store = client.typed(events);
  const [several, misspelled] = [{ namespace: '/several/1' }, { namespace: '/misspelled/1' }];
  for (const input of [several, misspelled, { namespace: '/fine/1', tags: ['order:8'] }])
    await assert.rejects(store.produce(input as never), { code: 'INVALID_ARGUMENT', message: /exactly one/ });
  const forgetful = client.typed(events.merge(defineEvents({ '/forgotten/{id}': { tags: () => ({ order: 7 }) } })));
  await assert.rejects(forgetful.group(name).create(), { code: 'INVALID_ARGUMENT', message: /has no orderBy/ });
  await forgetful.group('alone', { glob: '/forgotten/{id}' }).create();

  await store.append(['/fine/1', '/optional/1', '/separate/1'].map((namespace) => ({ namespace }) as never));
  await client.append([{ ...several, tags: ['order:7', 'order:8'] }, misspelled]);
  assert.equal((await drain(store.group(name))).length, 5);
  const problems = warnings.map((text) => /a (\S+) event that (\w+ \w+)/.exec(text)?.slice(1).join(' '));
  assert.deepEqual(problems.sort(), ['/misspelled/{id} lacks the', '/several/{id} has several']);
});

test('a typed worker joins a group that is ordered by namespace only if no entity spans several', async (context) => {
  const { client, name, warnings } = await setUp(context);
  const store = client.typed(defineEvents({ '/orders/{id}/placed': {}, '/orders/{id}/paid': {}, '/mails/{id}': {} }));
  await client.group(name, { glob: '/orders/*/placed', growFilter: true }).create();
  const before = await store.group(name, { glob: ['/orders/{id}/placed', '/mails/{id}'] }).create();
  const refusal = { code: 'ALREADY_EXISTS', message: /order: 'entity'.*order: 'namespace'/ };
  await assert.rejects(store.group(name).create(), refusal);
  await assert.rejects(store.group(name).run(assert.fail as never), refusal);
  assert.deepEqual((await client.group(name).info()).glob, before.glob);
  await store.group(name, { order: 'namespace' }).create();
  await store.group(name).set({ order: 'entity' });
  await store.group(name).create();

  await client.group('fixed', { glob: '/orders/**' }).create();
  await assert.rejects(store.group('fixed', { glob: '/orders/**' }).create(), refusal);
  assert.deepEqual(warnings, []);
});

test('an untyped projection gives way at an event that only another release selects', async (context) => {
  const { client, name, append } = await setUp(context);
  const releaseOf = (...glob: string[]) => client.projection(name, { glob, growFilter: true });
  const [old, next] = [releaseOf('/orders/*/placed'), releaseOf('/orders/*/placed', '/orders/*/paid')];
  await next.create();
  await append('1/placed', '1/paid');
  const [handled, stop] = [[] as string[], new AbortController()];
  const handle = (by: string) => (events: { namespace: string }[]) =>
    void handled.push(...events.map(({ namespace }) => `${by} ${namespace}`));
  const errors: unknown[] = [];
  const running = [old.run(handle('old'), { signal: stop.signal, onError: (error) => void errors.push(error) })];
  await until('the old instance stops', () => errors.length > 0);
  assert.match(String(errors), /does not select.*setFilter/);
  running.push(next.run(handle('next'), { signal: stop.signal }));
  await next.waitFor();
  stop.abort();
  await Promise.all(running);
  assert.deepEqual(handled, ['old /orders/1/placed', 'next /orders/1/paid']);
});
