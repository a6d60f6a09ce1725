/** Tests that typed events and drafts keep their meaning when they are copied as plain data. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { z } from 'zod';
import { defineEvents, type EventInput } from '../../../src/client/index.js';
import { anyMetadata, anyTags } from '../../support/event-attributes.js';
import { fc } from '../../support/fast-check.js';
import { withTestCluster } from '../../support/in-memory.js';
import { scaled } from '../../support/scale.js';
import { until } from '../../support/until.js';
import { captureWarnings } from '../../support/warnings.js';

const PRICED = '/items/{id}/priced';
const namespace = '/items/1/priced';
const data = z.object({ price: z.number() });
const times = (factor: number) => (old: { price: number }) => ({ price: old.price * factor });
const v1 = defineEvents({ [PRICED]: { data } });
const v2 = defineEvents({ [PRICED]: { data, version: 2, upcast: [times(100)] } });
const v3 = defineEvents({ [PRICED]: { data, version: 3, upcast: [times(100), times(10)] } });

const json = <Value>(value: Value): Value => JSON.parse(JSON.stringify(value));
const COPIES = { json, spread: (value: EventInput) => ({ ...value }), clone: structuredClone<EventInput> };

test('either client appends a copy of a draft or an event with its version, tags and metadata', (context) =>
  withTestCluster({}, async ({ client }) => {
    const warnings = captureWarnings(context);
    const store = client.typed(v2);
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
      const expected = new Map(isEmptied ? [] : metadata).set('flotilla-version', '2');
      for (const writer of [client, store]) {
        const read = await store.get((await writer.produce(copy as never)).id);
        assert.deepEqual([read.data, read.tags, read.metadata], [{ price: 500 }, tags, expected]);
      }
    });
    await fc.assert(property, { numRuns: scaled(80, 3000) });
    assert.deepEqual(warnings, []);
  })());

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

test('the metadata of a draft is an object that can be read like a Map', () => {
  const metadata = v2.event(PRICED, { id: 1 }, { price: 5 }).metadata as ReadonlyMap<string, string>;
  assert.deepEqual({ ...metadata }, { 'flotilla-version': '2' });
  assert.deepEqual([metadata.get('flotilla-version'), metadata.has('get'), metadata.size], ['2', false, 1]);
  assert.deepEqual([...metadata], [['flotilla-version', '2']]);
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
