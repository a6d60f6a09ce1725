import assert from 'node:assert/strict';
import { test } from 'node:test';
import { z } from 'zod';
import { defineEvents } from '../../../src/client/index.ts';
import { Receiver } from '../../support/clients/receiver.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const BATCH = 'application/cloudevents-batch+json';
const events = defineEvents({
  '/priced': {
    version: 2,
    data: z.object({ price: z.number() }),
    upcast: [(old: { price: number }) => ({ price: old.price * 100 })],
  },
});

test(
  'events and keys mean the same in the client and over HTTP',
  withEmbeddedCluster({ nodes: 1, args: ['--webhook-allow', '127.0.0.1/32'] }, async (cluster, context) => {
    const client = cluster.client();
    const url = `http://127.0.0.1:${cluster.node(1).port + 1000}/v1/streams/default/events`;
    const post = async (body: string, type: string, headers = {}): Promise<string> => {
      const response = await fetch(url, { method: 'POST', body, headers: { 'content-type': type, ...headers } });
      const text = await response.text();
      assert.equal(response.status, 201, text);
      return JSON.parse(text).firstId;
    };

    await context.test('a copy from a draft, a read or a webhook keeps its version, tags and metadata', async () => {
      const receiver = await Receiver.start();
      context.after(() => receiver.stop());
      await client.webhook('cloud').create({ url: receiver.url, format: 'cloudevents', start: 'beginning' });
      const tags = [' a, b ', 'c'];
      const draft = events.event('/priced', {}, { price: 500 }, { tags, metadata: { userId: 'u7' } });
      await client.produce(draft);
      await until('the event arrives', () => receiver.requests.length > 0);
      for (const id of [
        await post(await (await fetch(url, { headers: { accept: BATCH } })).text(), BATCH),
        await post(receiver.requests[0]?.body ?? '', 'application/cloudevents+json'),
        await post(JSON.stringify(draft), 'application/json'),
      ]) {
        const copy = await client.typed(events).get(id);
        assert.deepEqual([copy.data, copy.tags, copy.metadata.get('userId')], [{ price: 500 }, tags, 'u7']);
      }
    });

    await context.test('an idempotency key deduplicates in UTF-8, in Latin-1 and as 0.3.0 stored it', async () => {
      // `fetch` sends one byte per character.
      const utf8 = (key: string) => Buffer.from(key).toString('latin1');
      const send = (key: string) => post('{"namespace":"/a"}', 'application/json', { 'idempotency-key': key });
      const append = async (idempotencyKey: string) =>
        (await client.append([{ namespace: '/a' }], { idempotencyKey })).id;
      const id = await append('order-müller');
      assert.deepEqual([await send(utf8('order-müller')), await send('order-müller')], [id, id]);
      for (const key of ['à', '注'.repeat(200)]) assert.equal(await send(utf8(key)), await append(key));
      assert.equal(await append(utf8('old-müller')), await send(utf8('old-müller')));
    });
  }),
);
