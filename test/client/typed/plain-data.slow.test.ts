/** Tests that typed events and drafts keep their meaning when they are copied as plain data. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { z } from 'zod';
import { defineEvents, type EventInput } from '../../../src/client/index.ts';
import { newEventFromJson } from '../../../src/codecs/index.ts';
import { anyMetadata, anyTags } from '../../support/event-attributes.ts';
import { fc } from '../../support/fast-check.ts';
import { withTestCluster } from '../../support/in-memory.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';

const PRICED = '/items/{id}/priced';
const namespace = '/items/1/priced';
const data = z.object({ price: z.number() });
const times = (factor: number) => (old: { price: number }) => ({ price: old.price * factor });
const v1 = defineEvents({ [PRICED]: { data } });
const v2 = defineEvents({ [PRICED]: { data, version: 2, upcast: [times(100)] } });
const v3 = defineEvents({ [PRICED]: { data, version: 3, upcast: [times(100), times(10)] } });

const json = <Value>(value: Value): Value => JSON.parse(JSON.stringify(value));
const COPIES = { json, spread: (value: EventInput) => ({ ...value }), clone: structuredClone<EventInput> };

test(
  'either client appends a copy of a draft or an event with its version, tags and metadata',
  withTestCluster({}, async ({ client }) => {
    const store = client.typed(v2);
    let refusals = 0;
    const anyCase = fc.record({
      metadata: anyMetadata,
      tags: anyTags,
      isMap: fc.boolean(),
      origin: fc.constantFrom('draft', 'read', 'upcast'),
      steps: fc.array(fc.constantFrom('json', 'spread', 'clone'), { maxLength: 3 }),
    });
    const property = fc.asyncProperty(anyCase, async ({ metadata, tags, isMap, origin, steps }) => {
      const options = { tags, metadata: isMap ? metadata : Object.fromEntries(metadata) };
      const [events, price] = origin === 'upcast' ? [v1, 5] : [v2, 500];
      let copy: EventInput = events.event(PRICED, { id: 1 }, { price }, options);
      if (origin !== 'draft') copy = await store.get((await client.produce(copy)).id);
      for (const step of steps) copy = COPIES[step](copy);
      // A cloned Map is a built-in one, which has no JSON form.
      const isEmptied = origin !== 'draft' && /^(spread,)*clone.*json/.test(steps.join());
      const expected = new Map(metadata).set('flotilla-version', '2');
      for (const writer of [client, store]) {
        const appending = writer.produce(copy as never);
        if (isEmptied && metadata.size > 0) {
          refusals++;
          await assert.rejects(appending, { code: 'INVALID_ARGUMENT', message: /has lost its metadata/ });
          continue;
        }
        const read = await store.get((await appending).id);
        assert.deepEqual([read.data, read.tags, read.metadata], [{ price: 500 }, tags, expected]);
      }
    });
    await fc.assert(property, { numRuns: scaled(80, 3000) });
    assert.ok(refusals > 0);
  }),
);

test(
  'the metadata of a read event is a Map that JSON writes as an object',
  withTestCluster({}, async ({ client }) => {
    const text = '{"__proto__":"c","get":"a","size":"b","toJSON":"d","user":"u7"}';
    const { id } = await client.produce(v1.event(PRICED, { id: 1 }, { price: 5 }, { metadata: JSON.parse(text) }));
    const typed = await client.typed(v1).get(id);
    const folded = await client.aggregate('/items/1', typed.metadata, (_, event) => event.metadata).read();
    for (const metadata of [typed.metadata, (await client.get(id)).metadata, folded]) {
      assert.equal(JSON.stringify(metadata), text);
      assert.deepEqual([metadata.get('get'), metadata.size], ['a', 5]);
      assert.deepEqual(structuredClone(metadata), metadata);
    }
  }),
);

test('the metadata of a draft is a plain object', () => {
  const { metadata } = v2.event(PRICED, { id: 1 }, { price: 5 }, { metadata: new Map([['user', 'u7']]) });
  assert.deepEqual(metadata, { user: 'u7', 'flotilla-version': '2' });
  assert.equal(Reflect.ownKeys(metadata ?? {}).length, 2);
});

test(
  'JSON from another release keeps its version, but copied metadata does not label new data',
  withTestCluster({}, async ({ client }) => {
    const store = client.typed(v3);
    const priceOf = async (input: unknown) => (await store.get((await store.produce(input as never)).id)).data.price;
    const draft = json(v2.event(PRICED, { id: 1 }, { price: 500 }));
    const event = await client.typed(v1).get((await client.produce({ namespace, data: { price: 5 } })).id);
    assert.deepEqual([await priceOf(draft), await priceOf(json(event))], [5000, 5000]);
    assert.equal(await priceOf({ namespace, data: { price: 7 }, metadata: draft.metadata }), 7);
    assert.equal(await priceOf({ ...event, data: { price: 7 } }), 7);
    assert.equal(await priceOf({ ...event, data: { price: 7 }, metadata: { user: 'u7' } }), 7);
    await assert.rejects(priceOf({ ...draft, data: {} }), { code: 'INVALID_ARGUMENT' });
    await assert.rejects(client.typed(v1).produce(draft), { code: 'INVALID_ARGUMENT', message: /version 2.* up to 1/ });
  }),
);

test(
  'a copy keeps data that is a string or is not JSON',
  withTestCluster({}, async ({ client }) => {
    const store = client.typed(defineEvents({ '/any': { data: z.unknown() } }));
    const drafts = [
      ...['', 'a', '12', '"a"'].map((text) => json(store.event('/any', {}, text))),
      store.event('/any', {}, { at: new Date(0) }, { contentType: 'application/msgpack' }),
    ];
    for (const draft of drafts)
      for (const first of [client, store])
        for (const second of [client, store]) {
          const copy = structuredClone(await store.get((await first.produce(draft)).id));
          assert.deepEqual((await store.get((await second.produce(copy as never)).id)).data, draft.data);
        }
    assert.equal((await client.get((await store.produce(store.event('/any', {}, 'a'))).id)).text(), '"a"');
  }),
);

test(
  'metadata in a state that comes from a snapshot keeps its JSON form',
  withTestCluster({}, async (cluster) => {
    await cluster.client.produce({ namespace, data: { price: 5 }, metadata: { user: 'u7' } });
    const snapshot = { name: 'history', version: 1, every: 1 };
    await until('a load starts from the snapshot', async () => {
      let isRestored = true;
      const evolve = (all: object[], { metadata }: { metadata: unknown }) => {
        isRestored = false;
        return [...all, { metadata }];
      };
      const history = cluster
        .connect()
        .typed(v1)
        .aggregate('/items/1', [] as object[], evolve, { snapshot });
      assert.equal(JSON.stringify(await history.read()), '[{"metadata":{"user":"u7"}}]');
      return isRestored;
    });
  }),
);

test(
  'a draft keeps its version if its metadata is replaced',
  withTestCluster({}, async ({ client }) => {
    const draft = v2.event(PRICED, { id: 1 }, { price: 500 });
    for (const metadata of [undefined, { user: 'u7' }, { 'flotilla-version': '3' }]) {
      const copy = json({ ...draft, metadata });
      assert.equal(newEventFromJson(JSON.stringify(copy), 'line 1').metadata?.get('flotilla-version'), '2');
      for (const writer of [client, client.typed(v2), client.typed(v3)])
        assert.equal((await client.typed(v3).get((await writer.produce(copy)).id)).data.price, 5000);
    }
    const other = await client.produce({ ...draft, namespace: '/audit', metadata: undefined });
    assert.equal((await client.get(other.id)).metadata.size, 0);
    for (const dataVersion of [0, '2', 1.5])
      await assert.rejects(client.produce({ ...draft, dataVersion } as never), /dataVersion: must be a positive/);
  }),
);

test(
  'a newer client keeps the version of any stored draft',
  withTestCluster({}, async ({ client }) => {
    const store = client.typed(v3);
    const priceOf = async (input: unknown) => (await store.get((await store.produce(input as never)).id)).data.price;
    for (const options of [{}, { type: 'own' }]) {
      const first = json(v1.event(PRICED, { id: 1 }, { price: 5 }, options));
      const second = json(v2.event(PRICED, { id: 1 }, { price: 500 }, options));
      const bare = json(defineEvents({ [PRICED]: data }).event(PRICED, { id: 1 }, { price: 5 }, options));
      for (const draft of [first, second, bare]) {
        assert.equal(await priceOf(draft), 5000);
        assert.equal(await priceOf(v3.event(PRICED, { id: 1 }, { price: 7 }, draft)), 7);
      }
      assert.equal(await priceOf({ namespace, data: { price: 7 }, ...options }), 7);
    }
  }),
);

test(
  'refuses a copy whose data the schema would transform again',
  withTestCluster({}, async ({ client }) => {
    const store = client.typed(
      defineEvents({
        '/cents': { data: z.object({ price: z.number().transform((euros) => euros * 100), note: z.string() }) },
        '/trimmed': { data: z.object({ note: z.string().trim(), at: z.coerce.date(), size: z.number().default(1) }) },
      }),
    );
    const stored = async (input: EventInput) => store.get((await client.produce(input)).id);
    const cents = await stored({ namespace: '/cents', data: { price: 5, note: '' } });
    const trimmed = await stored({ namespace: '/trimmed', data: { note: ' a ', at: 0 } });
    const changed = { ...cents, data: { note: 'new', price: 500 } };
    for (const copy of Object.values(COPIES))
      for (const writer of [client, store]) {
        for (const event of [cents, changed])
          await assert.rejects(writer.produce(copy(event) as never), /would transform it again/);
        assert.deepEqual((await store.get((await writer.produce(copy(trimmed) as never)).id)).data, trimmed.data);
      }
    assert.deepEqual((await stored(await client.get(cents.id))).data, cents.data);
    await client.produce({ ...cents, namespace: '/audit' });
  }),
);

test(
  'metadata in the initial state of an aggregate keeps its JSON form',
  withTestCluster({}, async ({ client }) => {
    const { metadata } = await client.get((await client.produce({ namespace, metadata: { user: 'u7' } })).id);
    const state = await client.aggregate('/items/1', { metadata }, (same) => same).read();
    assert.equal(JSON.stringify(state), '{"metadata":{"user":"u7"}}');
  }),
);

test(
  'a retry is a duplicate of the event that 0.3.0 sent for the same call',
  withTestCluster({}, async ({ client }) => {
    const store = client.typed(defineEvents({ '/any': z.unknown() }));
    const read = async (input: object) => store.get((await client.produce({ namespace: '/any', ...input })).id);
    const metadata = new Map<string, string>().set('z', 'a').set('1', 'b');
    const sent = { namespace: '/any', data: { price: 5 }, metadata };
    const { id } = await client.produce(sent, { idempotencyKey: 'k' });
    const retries = [
      store.event('/any', {}, sent.data, { metadata }),
      await read({ ...sent, contentType: 'application/msgpack' }),
      { ...store.event('/any', {}, 'text'), ...sent },
      { ...(await read({ data: '"text"' })), ...sent },
      { ...(await read({ data: Uint8Array.of(1), contentType: 'image/png' })), ...sent },
    ];
    for (const retry of retries)
      for (const writer of [client, store])
        assert.equal((await writer.produce(retry as never, { idempotencyKey: 'k' })).id, id);
  }),
);
