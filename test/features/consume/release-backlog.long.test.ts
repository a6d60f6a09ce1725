import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineEvents } from '../../../src/client/index.ts';
import { until } from '../../support/until.ts';
import { drain, setUp } from './release-fixture.ts';

test('a release with new ordering keys starts despite a large stuck backlog, and clears it', async (context) => {
  const { client, name } = await setUp(context);
  const first = defineEvents({
    '/orders/{id}/placed': { tags: ({ params }) => ({ order: params.id }), orderBy: { tag: 'order' } },
  });
  const second = first.merge(defineEvents({ '/coupons/{code}/issued': {} }));
  const metadata = { padding: 'x'.repeat(8000) };
  const stuck = Array.from({ length: 100 }, (_, at) =>
    first.event('/orders/{id}/placed', { id: at % 20 }, undefined, { metadata }),
  );
  for (let count = 0; count < 26; count++) await client.append(stuck);
  await client.produce(first.event('/orders/{id}/placed', { id: 'healthy' }));
  const old = client.typed(first).group(name);
  await old.create();
  const stop = new AbortController();
  const running = old.run((job) => job.event.params.id === 'healthy' || job.retry({ afterMs: 3_600_000 }), {
    signal: stop.signal,
  });
  await until('the backlog is left in the log', async () => (await old.info()).acknowledged === 1);
  const next = client.typed(second).group(name);
  assert.equal((await next.create()).orderBy?.length, 2);
  stop.abort();
  await running;
  const handled = await drain(next, async () => (await next.retryNow()) === 0 && (await next.info()).lag === 0);
  assert.deepEqual([handled.length, handled.includes('healthy/placed')], [2600, false]);
});
