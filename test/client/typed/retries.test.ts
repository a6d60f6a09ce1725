/** Tests that a retry with an idempotency key stays a duplicate, whatever the client or an upgrade adds to it. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import { z } from 'zod';
import { defineEvents, type EventInput, FlotillaError } from '../../../src/client/index.ts';
import { newEventFromCloudEvent } from '../../../src/codecs/index.ts';
import { withTestCluster } from '../../support/in-memory.ts';

const REUSED = { code: 'SEQUENCE_REUSED' };

test(
  'a retry is a duplicate although the schema generates other defaults',
  withTestCluster({}, async ({ client }) => {
    const id = z.string().default(randomUUID);
    const data = z.object({
      id,
      at: z.number().default(Date.now),
      plan: z.string().default('free'),
      lines: z.array(z.object({ id, sku: z.string() })),
    });
    const store = client.typed(defineEvents({ '/placed': { data, tags: (event) => ({ order: event.data.id }) } }));
    const draftOf = (change = {}) => store.event('/placed', {}, { plan: 'pro', lines: [{ sku: 'a' }], ...change });
    const [draft, options] = [draftOf(), { idempotencyKey: 'k' }];
    const first = await store.append([draft], options);
    for (const retry of [draft, draftOf()]) {
      const receipt = await store.append([retry], options);
      assert.deepEqual([receipt.id, receipt.isDuplicate], [first.id, true]);
    }
    for (const change of [{ id: 'own' }, { plan: undefined }, { lines: [{ sku: 'b' }] }, { lines: [] }])
      await assert.rejects(store.append([draftOf(change)], options), REUSED);
    const stored = await store.get(first.id);
    assert.deepEqual(stored.tags, [`order:${stored.data.id}`]);
  }),
);

const attributes = { specversion: '1.0', id: '1', source: '/a', type: 't', flotillatags: 'z, b ,c' };
const cloudEvent = newEventFromCloudEvent(JSON.stringify(attributes), 'event') as EventInput;
const text = { namespace: '/a', data: 'text' };
const UPGRADES: Record<string, { stored: EventInput; retry: EventInput }> = {
  'a draft of a string': { stored: text, retry: defineEvents({ '/a': z.string() }).event('/a', {}, 'text') },
  'blanks between the tags of a CloudEvent': { stored: { ...cloudEvent, tags: ['z', ' b ', 'c'] }, retry: cloudEvent },
};

for (const [name, { stored, retry }] of Object.entries(UPGRADES))
  test(
    `a retry with ${name} is a duplicate of the form that 0.3.0 stored`,
    withTestCluster({}, async ({ client }) => {
      const options = { idempotencyKey: 'k' };
      const { id } = await client.append([text, stored], options);
      const receipt = await client.append([text, retry], options);
      assert.deepEqual([receipt.id, receipt.isDuplicate], [id, true]);
      for (const change of [{ data: 'other' }, { tags: ['z', 'b'] }, { contentType: 'text/plain' }, { occurredAt: 1 }])
        await assert.rejects(client.append([text, { ...retry, ...change }], options), REUSED);
      await client.append([retry], { idempotencyKey: 'reversed' });
      await assert.rejects(client.append([stored], { idempotencyKey: 'reversed' }), REUSED);
    }),
  );

test('the JSON of a draft is stable, because programs derive idempotency keys from it', () => {
  const definition = { data: z.unknown(), tags: () => ({ shop: 1 }) };
  const { event } = defineEvents({
    '/bare': z.object({ plan: z.string().default('free') }),
    '/first/{id}': definition,
    '/second/{id}': { ...definition, version: 2, compatibleSince: 1, upcast: [(old: unknown) => old] },
  });
  const options = { tags: ['vip'], metadata: new Map([['user', 'u7']]), delayMs: 5 };
  const drafts = [
    event('/bare', {}, {}),
    event('/first/{id}', { id: 7 }, 'text'),
    event('/first/{id}', { id: 7 }, { total: 1 }, options),
    event('/second/{id}', { id: 7 }, { total: 1 }),
  ];
  assert.deepEqual(
    drafts.map((draft) => JSON.stringify(draft)),
    [
      '{"namespace":"/bare","data":{},"template":"/bare","dataVersion":1}',
      '{"namespace":"/first/7","data":"text","type":"first","tags":["shop:1"],"derivedTags":["shop:1"],' +
        '"contentType":"text/plain; flotilla=string","template":"/first/{id}","dataVersion":1}',
      '{"tags":["vip","shop:1"],"metadata":{"user":"u7"},"delayMs":5,"namespace":"/first/7","data":{"total":1},' +
        '"type":"first","derivedTags":["shop:1"],"template":"/first/{id}","dataVersion":1}',
      '{"namespace":"/second/7","data":{"total":1},"type":"second",' +
        '"metadata":{"flotilla-version":"2","flotilla-compatible-since":"1"},"tags":["shop:1"],' +
        '"derivedTags":["shop:1"],"template":"/second/{id}","dataVersion":2}',
    ],
  );
});

test(
  'a command that is refused for a key of another aggregate gets the first receipt in its error',
  withTestCluster({}, async ({ client }) => {
    await client.append([{ namespace: '/agents/a' }, { namespace: '/agents/b' }]);
    const assign = (namespace: string) =>
      client
        .aggregate(namespace, 0, (count) => count + 1)
        .change(() => [{ namespace, data: { ticket: 7 } }], { idempotencyKey: 'assign:7' });
    const first = await assign('/agents/a');
    const error = await assign('/agents/b').catch((thrown: unknown) => thrown);
    assert.ok(error instanceof FlotillaError);
    assert.deepEqual([error.code, error.receipt?.id, error.receipt?.count], [REUSED.code, first?.id, 1]);
  }),
);
