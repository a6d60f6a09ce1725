import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineEvents } from '../../../src/client/index.ts';
import { startTestCluster } from '../../support/in-memory.ts';

const SENT = '/parcels/{id}/sent';
const BOOKED = '/t/{tenant}/rooms/{room}';
const events = defineEvents({ [SENT]: { tags: ({ params }) => ({ id: params.id }) }, [BOOKED]: {}, '/opened': {} });

test("a typed append refuses a template as the event's namespace", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.client.typed(events);
  for (const input of [{ namespace: SENT }, { namespace: SENT, type: 'own' }, { namespace: '/t/a/rooms/{room}' }])
    await assert.rejects(store.produce(input as never), { code: 'INVALID_ARGUMENT', message: /filled in.*event\(/ });
  assert.deepEqual(await Array.fromAsync(cluster.client.read()), []);
});

test('a parameter may look like a wildcard or a template', async () => {
  await using cluster = await startTestCluster();
  const store = cluster.client.typed(events);
  const rules = { initial: () => 0, evolve: { [SENT]: (count: number) => count + 1 } };
  const kinds = [events.aggregate('/parcels/{id}', rules), events.aggregate({ tags: ['id'], params: ['id'] }, rules)];
  for (const id of ['{id}', '*', '**']) {
    const draft = events.event(SENT, { id });
    const glob = events.glob('/parcels/{id}/*', { id });
    const receipt = await store.produce(JSON.parse(JSON.stringify(draft)), { expectNone: glob });
    await store.produce({ ...(await store.get(receipt.id)) });
    assert.equal((await Array.fromAsync(store.read({ glob }))).length, 2);
    for (const [at, kind] of kinds.entries())
      assert.equal((await store.aggregate(kind, { id }).change(() => [draft]))?.state, 3 + at);
  }
});
