import assert from 'node:assert/strict';
import type { defineEvents, FlotillaClient } from '../../../../src/client/index.ts';
import { parseEventId } from '../../../../src/event/index.ts';
import { until } from '../../../support/until.ts';

const tags = ['customer:7'];

/** `define` must be from the same release as the client. */
export async function useEventFeatures(client: FlotillaClient, define: typeof defineEvents): Promise<void> {
  await useErasure(client, await useTags(client));
  await useIdempotencyKeys(client);
  await useLatest(client);
  await useSnapshots(client);
  await useImports(client);
  await useDefinitions(client, define);
  await useTagCheck(client, define);
  await assert.rejects(client.erase({ glob: '/history/*' }, { maxEvents: 1 }), { reason: 'TOO_MANY_EVENTS' });
  const { firstDeletedId } = await client.setStream({ maxEvents: 1 }, { dryRun: true });
  assert.equal(firstDeletedId, (await client.stream()).firstId);
}

/** Returns the id of the tagged event. */
async function useTags(client: FlotillaClient): Promise<string> {
  const event = { namespace: '/customers/7/joined', tags };
  const { id } = await client.append([event], { idempotencyKey: 'joined' });
  assert.equal((await client.findReceipt('joined'))?.id, id);
  assert.deepEqual(
    (await Array.fromAsync(client.read({ tags }))).map((each) => [each.id, each.tags]),
    [[id, tags]],
  );
  await assert.rejects(client.append([event], { expectNone: [{ tags }] }), { code: 'CONDITION_FAILED' });
  return id;
}

async function useErasure(client: FlotillaClient, id: string): Promise<void> {
  const erasure = await client.erase({ tags }, { reason: 'request 481' });
  await erasure.purged();
  await assert.rejects(client.get(id), { code: 'NOT_FOUND' });
  assert.deepEqual(
    (await Array.fromAsync(client.erasures())).map(({ events, reason }) => [events, reason]),
    [[1, 'request 481']],
  );
  const ranges = (await Array.fromAsync(client.exportErasures())).flatMap((erased) => erased.ranges);
  assert.ok(ranges.some(([first]) => first === parseEventId(id, 'id').counter));
}

async function useIdempotencyKeys(client: FlotillaClient): Promise<void> {
  const appendAs = (user: string) =>
    client.withMetadata({ user }).append([{ namespace: '/requests/1' }], { idempotencyKey: 'request' });
  assert.deepEqual([(await appendAs('ann')).isDuplicate, (await appendAs('bob')).isDuplicate], [false, true]);
}

async function useLatest(client: FlotillaClient): Promise<void> {
  const ids = (await client.append([{ namespace: '/state/1' }, { namespace: '/state/1' }])).ids();
  assert.deepEqual(
    (await Array.fromAsync(client.read({ glob: '/state/*', latest: true }))).map(({ id }) => id),
    ids.slice(1),
  );
}

async function useSnapshots(client: FlotillaClient): Promise<void> {
  await client.append([{ namespace: '/meter' }, { namespace: '/meter' }]);
  let replayed = 0;
  const evolve = (count: number): number => {
    replayed++;
    return count + 1;
  };
  const meter = client.aggregate('/meter', 0, evolve, { snapshot: { name: 'count', version: 1, every: 1 } });
  await until('a load starts from the snapshot', async () => {
    replayed = 0;
    assert.equal(await meter.read(), 2);
    return replayed === 0;
  });
  await client.discardSnapshots();
}

async function useImports(client: FlotillaClient): Promise<void> {
  async function* rowsAfter(cursor = 0) {
    for (let day = cursor + 1; day <= 2; day++)
      yield { cursor: day, event: { namespace: `/history/${day}`, occurredAt: `2020-01-0${day}T09:00:00Z` } };
  }
  for (const imported of [2, 0])
    assert.equal((await client.import('history', rowsAfter, { onReceivers: () => true })).imported, imported);
  assert.equal((await client.verifyImport('history', rowsAfter)).matched, 2);
  assert.deepEqual(
    (await Array.fromAsync(client.read({ occurredUntil: '2020-01-02' }))).map(({ occurredAt }) => occurredAt),
    [new Date('2020-01-01T09:00:00Z')],
  );
  await client.deleteImport('history');
  assert.deepEqual(await client.imports(), []);
}

async function useDefinitions(client: FlotillaClient, define: typeof defineEvents): Promise<void> {
  const { id } = await client.produce({ namespace: '/members/7/joined', type: 'members.joined' });
  await client.typed(define({ '/members/{id}/joined': { tags: () => ({ plan: 'free' }) } })).migrate();
  assert.deepEqual((await client.get(id)).tags, ['plan:free']);
  assert.deepEqual(
    (await client.definitions()).map(({ template, tags }) => [template, tags.map(({ name }) => name)]),
    [['/members/{id}/joined', ['plan']]],
  );
}

async function useTagCheck(client: FlotillaClient, define: typeof defineEvents): Promise<void> {
  await client.produce({ namespace: '/seats/7/booked', type: 'seats.booked' });
  await client.typed(define({ '/seats/{id}/booked': {} })).migrate();
  const events = define({ '/seats/{id}/booked': { tags: () => ({ row: 'a' }) } });
  const Row = events.aggregate({ tags: ['row'] }, { initial: () => 0, evolve: { '/seats/{id}/booked': (n) => n + 1 } });
  // The command asks the node for events that lack the tag.
  const row = client.typed(events).aggregate(Row, { row: 'a' });
  await assert.rejects(
    row.change(() => []),
    { message: /migrate/ },
  );
  // Once the tag is recorded, a load adds it to an event that lacks it.
  await client.typed(events).migrate();
  await client.produce({ namespace: '/seats/8/booked', type: 'seats.booked' });
  assert.equal(await row.read(), 2);
}

/** The stream records the first append of a version above 1. */
export async function useVersions(client: FlotillaClient, define: typeof defineEvents): Promise<void> {
  const events = define({ '/prices/{id}/set': { version: 2, upcast: [(data) => data] } });
  await client.typed(events).produce(events.event('/prices/{id}/set', { id: 1 }));
  await until('an event without a version is refused', () =>
    client.produce({ namespace: '/prices/2/set' }).then(
      () => false,
      ({ message }) => /states no version/.test(message),
    ),
  );
}
