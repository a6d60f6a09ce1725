/** Tests constructors, versions, tags and aggregate definitions. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { z } from 'zod';
import { defineEvents, FlotillaClient } from '../../../src/client/index.ts';
import { escapeParameter, unescapeParameter } from '../../../src/event/index.ts';
import { fc } from '../../support/fast-check.ts';
import { idAt } from '../../support/ids.ts';
import { withTestCluster } from '../../support/in-memory.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { shop as bare } from './shop.ts';

const PLACED = '/orders/{id}/placed';
const PAID = '/orders/{id}/paid';
const v1 = defineEvents({ [PLACED]: z.object({ euros: z.number() }) });
const v3 = defineEvents({
  [PLACED]: {
    version: 3,
    data: z.object({ cents: z.number(), customer: z.string() }),
    upcast: [
      ({ euros }: { euros: number }) => ({ cents: euros * 100 }),
      (old: { cents: number }) => ({ ...old, customer: 'unknown' }),
    ],
    compatibleSince: 2,
    tags: ({ params, data }) => ({ order: encodeURI(params.id), customer: data.customer }),
  },
  [PAID]: {},
});
const v2 = defineEvents({
  [PLACED]: {
    version: 2,
    data: z.object({ cents: z.number() }),
    upcast: [({ euros }: { euros: number }) => ({ cents: euros * 100 })],
  },
});
const placed = (id: string, customer = 'ann') => v3.event(PLACED, { id }, { cents: 5, customer });
const Due = v3.aggregate('/orders/{id}', {
  initial: () => 0,
  evolve: { [PLACED]: (due, { data }) => due + data.cents, [PAID]: () => 0 },
});
const withClient = (body: (client: FlotillaClient) => Promise<void>) =>
  withTestCluster({}, ({ client }) => body(client));

test('escaping maps parameter values to namespace components one to one', async () => {
  const piece = fc.constantFrom('%', '25', '2F', '2E', '2f', '.', '/', '\n', '\u0085', '0A', 'C2', '85', 'a', 'é');
  await fc.assert(
    fc.property(fc.string({ unit: piece }), (text) => {
      const component = escapeParameter(text);
      assert.doesNotMatch(component, /^\.|[/\p{Control}]/u);
      assert.equal(unescapeParameter(component), text);
      if (!/^\.|[/\p{Control}]/u.test(text)) assert.equal(escapeParameter(unescapeParameter(text)), text);
    }),
    { numRuns: 5000 },
  );
});

test(
  'ids with special characters select only their own entity in events, globs and aggregates',
  withClient(async (client) => {
    const shop = client.typed(v3);
    const ids = ['a/b@x.org', 'a%2Fb@x.org', 'a', '.a', '..', '*', '[a]', '{id}', '100%', 'a\nb'];
    await shop.append(ids.map((id) => placed(id)));
    for (const id of ids) {
      const events = await Array.fromAsync(shop.read({ glob: v3.glob('/orders/{id}/*', { id }) }));
      assert.deepEqual([events.map(({ params }) => params), await shop.aggregate(Due, { id }).read()], [[{ id }], 5]);
    }
  }),
);

test('rejects empty, invalid and unknown parameters, and escaping in a schema-only definition', async () => {
  await using client = new FlotillaClient();
  for (const id of ['', undefined, 1.5, null] as never[]) {
    const error = { code: 'INVALID_ARGUMENT', message: /^params.id: / };
    assert.throws(() => v3.event(PAID, { id }), error);
    assert.throws(() => v3.glob('/orders/{id}/*', { id }), error);
    assert.throws(() => client.typed(v3).aggregate(Due, { id }), error);
  }
  assert.throws(() => v3.glob('/orders/{id}/*', { order: '7' } as never), /params.order: is not a parameter/);
  assert.throws(() => bare.event(PAID, { id: 'a/b' }, { by: 'card' }), /needs escaping/);
  assert.equal(bare.event(PAID, { id: 7 }, { by: 'card' }).namespace, '/orders/7/paid');
});

test(
  'a full definition adds a type, tags and a version to an event, and a schema-only one does not',
  withClient(async (client) => {
    await client.typed(v1).produce({ namespace: '/orders/1/placed', data: { euros: 1 } });
    await client.typed(v3).produce({ namespace: '/orders/2/placed', data: { cents: 5, customer: 'ann' }, tags: ['x'] });
    await client.produce(placed('3'));
    const { metadata } = await client.typed(v3).get(await idAt(client, 3));
    await client.typed(v3).produce(v3.event(PAID, { id: '3' }, undefined, { type: 'own', metadata }));
    assert.deepEqual(
      (await Array.fromAsync(client.read())).map((event) => [
        event.type,
        event.tags,
        event.metadata.get('flotilla-version'),
      ]),
      [
        [undefined, [], undefined],
        ['orders.placed', ['customer:ann', 'order:2', 'x'], '3'],
        ['orders.placed', ['customer:ann', 'order:3'], '3'],
        ['own', [], undefined],
      ],
    );
  }),
);

test(
  'older versions are upcast, and newer ones are read only if they are compatible',
  withClient(async (client) => {
    await client.typed(v1).produce(v1.event(PLACED, { id: 1 }, { euros: 2 }));
    await client.typed(v2).produce(v2.event(PLACED, { id: 2 }, { cents: 3 }));
    const { id } = await client.typed(v3).produce(placed('3'));
    assert.deepEqual(
      (await Array.fromAsync(client.typed(v3).read())).map(({ data }) => data),
      [
        { cents: 200, customer: 'unknown' },
        { cents: 3, customer: 'unknown' },
        { cents: 5, customer: 'ann' },
      ],
    );
    assert.deepEqual((await client.typed(v2).get(id)).data, { cents: 5 });
    await assert.rejects(client.typed(v1).get(id), { reason: 'UNKNOWN_DEFINITION', message: /version 3.* up to 1/ });
    const old = { namespace: '/orders/4/placed', data: { euros: 2 } };
    await assert.rejects(client.typed(v3).produce(old as never), { code: 'INVALID_ARGUMENT' });
    const invalid = await client.produce({ ...old, metadata: { 'flotilla-version': 'one' } });
    await assert.rejects(client.typed(v3).get(invalid.id), { code: 'UNEXPECTED_EVENT', message: /positive integer/ });
  }),
);

test(
  "unknownEvents: 'ignore' skips undefined events but not newer versions, and has its own snapshots",
  withClient(async (client) => {
    const snapshot = { name: 'count', version: 1, every: 1 };
    const count = (events: typeof v2, unknownEvents?: 'ignore') =>
      client.typed(events).aggregate('/orders/7', 0, (n) => n + 1, { unknownEvents, snapshot });
    await client.typed(v3).append([placed('7'), v3.event(PAID, { id: 7 })]);
    await assert.rejects(count(v2).read(), { reason: 'UNKNOWN_DEFINITION' });
    assert.deepEqual([await count(v2, 'ignore').read(), await count(v3 as never).read()], [1, 2]);
    await assert.rejects(count(v1 as never, 'ignore').read(), { reason: 'UNKNOWN_DEFINITION' });
  }),
);

test(
  'respond() appends defined events as children of an event',
  withClient(async (client) => {
    const shop = client.typed(v3);
    const parent = await shop.produce(v3.event(PAID, { id: '1' }));
    await shop.respond(parent, [placed('2')]);
    const [child] = await Array.fromAsync(shop.read({ glob: PLACED }));
    assert.deepEqual([child?.parentId, child?.data], [parent.id, { cents: 5, customer: 'ann' }]);
  }),
);

test(
  'templates and tag values select events in reads, conditions and aggregates',
  withClient(async (client) => {
    const shop = client.typed(v3);
    await shop.append([
      placed('1'),
      placed('2', 'ben'),
      placed('3'),
      v3.event(PAID, { id: 1 }, undefined, { delayMs: 1e6 }),
    ]);
    await client.produce({ namespace: '/undefined', tags: ['customer:ann'], delayMs: 1e5 });
    const idsOf = async (events: AsyncIterable<{ params: { id: string } }>) =>
      (await Array.fromAsync(events)).map(({ params }) => params.id).join();
    assert.equal(await idsOf(shop.read({ glob: PLACED })), '1,2,3');
    assert.equal(await idsOf(shop.tail({ exclude: PLACED, limit: 1 })), '1');
    assert.equal(await idsOf(shop.read({ tags: { customer: 'ann' } })), '1,3');
    assert.equal(await idsOf(shop.scheduled({ limit: 1 })), '1');
    assert.equal((await Array.fromAsync(client.typed(v1).namespaces(PLACED))).length, 3);
    await assert.rejects(shop.append([placed('4')], { expectNone: PAID }), { code: 'CONDITION_FAILED' });
    assert.throws(() => shop.read({ glob: '/orders/{order}/paid' }), /no definition has the parameter \{order\}/);
    assert.throws(() => shop.read({ tags: { customer: undefined } }), /tags.customer: has no value/);
    const Spent = v3.aggregate(
      { tags: ['customer'] },
      { initial: () => 0, evolve: { [PLACED]: (sum, { data }) => sum + data.cents } },
    );
    const spent = shop.aggregate(Spent, { customer: 'ann' });
    const receipt = await client.change({ spent }, () => [
      { namespace: '/orders/5/placed', data: { cents: 1, customer: 'ann' } },
    ]);
    assert.deepEqual([receipt?.state, await spent.read()], [{ spent: 11 }, 11]);
  }),
);

const countOf = (events: typeof v3, ...tags: string[]) =>
  events.aggregate({ tags }, { initial: () => 0, evolve: { [PLACED]: (count) => count + 1 } });

test(
  'a command appends nothing if its aggregate selects a tag name that a handled event does not derive',
  withClient(async (client) => {
    const shop = client.typed(v3);
    const message = /^events\[1\]: the aggregate selects the tag "custom", but .*placed derives order, customer; /;
    const decide = () => [v3.event(PAID, { id: 1 }), placed('1')];
    for (const names of [['custom'], ['order', 'custom']]) {
      const count = shop.aggregate(countOf(v3, ...names), { order: 1, custom: 'ann' });
      const due = shop.aggregate(Due, { id: 1 });
      await assert.rejects(count.change(decide), { code: 'INVALID_ARGUMENT', message });
      await assert.rejects(client.change({ due, count }, decide), { code: 'INVALID_ARGUMENT', message });
    }
    assert.deepEqual(await Array.fromAsync(client.read()), []);
  }),
);

test(
  'a command may append events of other kinds, with tags added by hand, or without an optional tag',
  withClient(async (client) => {
    const data = z.object({ coupon: z.string().optional(), gift: z.string().optional() });
    const events = defineEvents({
      [PLACED]: { data, tags: ({ data: { coupon, gift } }) => ({ coupon, ...(gift && { gift }) }) },
      [PAID]: {},
    });
    const order = (given: z.input<typeof data>, tags?: string[]) => events.event(PLACED, { id: 1 }, given, { tags });
    const cases = [
      ['coupon', [order({})], 0],
      ['gift', [events.event(PAID, { id: 1 })], 0],
      ['gift', [order({}), order({ gift: 'a' })], 1],
      ['tenant', [order({}, ['tenant:a'])], 1],
    ] as const;
    for (const [name, decided, state] of cases) {
      const count = client.typed(events).aggregate(countOf(events as never, name), { [name]: 'a' });
      assert.equal((await count.change(() => decided))?.state, state);
    }
  }),
);

test(
  'an idempotency key that another aggregate has used is refused',
  withClient(async (client) => {
    const shop = client.typed(v3);
    const place = (id: string) => shop.aggregate(Due, { id }).change(() => [placed(id)], { idempotencyKey: 'k' });
    const first = await place('1');
    await assert.rejects(place('2'), { code: 'SEQUENCE_REUSED' });
    assert.equal((await place('1'))?.id, first?.id);
  }),
);

test('an invalid tag value is reported under the name that the caller gave it', async () => {
  await using client = new FlotillaClient();
  const [shop, customer] = [client.typed(v3), 'x'.repeat(300)];
  const aggregate = () => shop.aggregate(countOf(v3, 'customer'), { customer });
  assert.throws(aggregate, { message: /^params.customer: the tag "customer:x.* is longer than/ });
  assert.throws(() => shop.read({ tags: { customer } }), { message: /^tags.customer: the tag / });
  assert.throws(() => placed('1', customer), { message: /placed.tags.customer: the tag / });
});

test(
  'the error for an upcast that throws or returns invalid data names the version',
  withClient(async (client) => {
    const { id } = await client.typed(v1).produce(v1.event(PLACED, { id: 1 }, { euros: 2 }));
    const cases: [() => never, RegExp][] = [
      [() => ({}) as never, /: the upcast from version 1 to 3 returned invalid data: cents: /],
      [() => assert.fail('no rate'), /: the upcast from version 2 failed: no rate; to learn whether /],
    ];
    for (const [last, message] of cases) {
      const events = defineEvents({
        [PLACED]: { version: 3, data: z.object({ cents: z.int() }), upcast: [Object, last] },
      });
      await assert.rejects(client.typed(events).get(id), { code: 'UNEXPECTED_EVENT', message });
    }
  }),
);

test('rejects invalid definitions with an error that explains the mistake', () => {
  const events: [unknown, RegExp][] = [
    [{ schema: z.any() }, /"schema" is not supported/],
    [{ data: {} }, /must implement Standard Schema/],
    [{ version: 2 }, /upcast: version 2 needs/],
    [{ upcast: [String] }, /upcast: .*; set version: 2$/],
    [{ upcast: [String, String] }, /set version: 3$/],
    [{ version: 0 }, /version: must be/],
    [{ compatibleSince: 2 }, /compatibleSince: must be/],
    [{ orderBy: '/b' }, /orderBy: must be/],
  ];
  for (const [definition, message] of events)
    assert.throws(() => defineEvents({ '/a': definition as never }), { code: 'INVALID_ARGUMENT', message });
  const aggregates: [unknown, string[], RegExp][] = [
    ['/orders/{id}', [PLACED], /paid has no handler/],
    ['/orders/{id}', [PLACED, PAID, '/other'], /"\/other" does not match/],
    ['/orders/{order}', [PLACED, PAID], /must name its parameters like/],
    ['/order/{id}', [PLACED], /is not below/],
    [{ tags: ['order'] }, [PAID], /derives no tags/],
  ];
  for (const [scope, templates, message] of aggregates) {
    const evolve = Object.fromEntries(templates.map((template) => [template, Number]));
    assert.throws(() => v3.aggregate(scope as never, { initial: Number, evolve } as never), { message });
  }
  assert.throws(() => v1.merge(v2), /can match the same namespace/);
});

test('explains why a schema that expects a Date fails', (context) => {
  captureWarnings(context);
  const dated = defineEvents({ '/a': z.object({ at: z.date() }) });
  assert.throws(() => dated.encode([{ namespace: '/a', data: { at: new Date() } }]), /z\.coerce\.date/);
});

test('a typed client has every member of the untyped one', async () => {
  await using client = new FlotillaClient();
  const typed = client.typed(v3);
  const internal = ['addTags', 'importedRanges', 'receivers', 'startProducer', 'batches', 'typed', 'viewWith'];
  internal.push('keepsRunBases', 'Symbol(nodejs.util.inspect.custom)');
  const members = [...Reflect.ownKeys(FlotillaClient.prototype), 'access', 'createStream'];
  assert.deepEqual(
    members.filter((name) => !(name in typed) && !internal.includes(String(name))),
    [],
  );
});
