/** Uses the calls, and the fields of older calls, that release 0.2.0 added. */
import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../../src/client/index.js';
import { toArray } from '../../support/to-array.js';
import { until } from '../../support/until.js';

/** `api` is the root of the HTTP API on the client's node. The stream must have no consumer groups or projections. */
export async function useVersion4(client: FlotillaClient, api: string): Promise<void> {
  await useSchedule(client);
  await usePausedGroups(client);
  await useProjections(client);
  await useSnapshots(client);
  await useNewFields(client);
  await until('every member reports its activity', async () => {
    const { nodes } = (await (await fetch(`${api}/cluster/activity`)).json()) as { nodes: unknown[] };
    return nodes.length === (await client.status()).length;
  });
}

async function useSchedule(client: FlotillaClient): Promise<void> {
  const deliverAt = new Date('2120-01-01T00:00:00Z');
  const { id } = await client.produce({ namespace: '/reminders/1', deliverAt });
  assert.deepEqual(
    (await toArray(client.scheduled())).map((event) => [event.id, event.deliverAt]),
    [[id, deliverAt]],
  );
  await client.cancelScheduled(id);
  assert.deepEqual(await toArray(client.scheduled()), []);
  // If the cancel call for managers finds nothing, the node tries the call for producers.
  await assert.rejects(client.cancelScheduled('999.1'), { code: 'NOT_FOUND' });
}

async function usePausedGroups(client: FlotillaClient): Promise<void> {
  const group = client.group('held', { glob: '/none' });
  await group.create();
  assert.deepEqual([(await group.pause()).paused, (await group.resume()).paused], [true, false]);
  await group.delete();
}

async function useProjections(client: FlotillaClient): Promise<void> {
  const ids = (await client.append([{ namespace: '/prices/1' }, { namespace: '/prices/2' }])).ids();
  const projection = client.projection('prices', { glob: '/prices/*' });
  await projection.seek(ids[0] ?? '');
  const handled: string[] = [];
  const stop = new AbortController();
  const running = projection.run((events) => handled.push(...events.map(({ id }) => id)), { signal: stop.signal });
  await Promise.all([running, projection.waitFor(ids[1]).finally(() => stop.abort())]);
  assert.deepEqual(handled, ids.slice(1));
  assert.deepEqual(
    (await client.projections()).map(({ name, checkpoint, lag, instance }) => [name, checkpoint, lag, instance]),
    [['prices', ids[1], 0, undefined]],
  );
  await projection.delete();
  assert.deepEqual(await client.projections(), []);
}

async function useSnapshots(client: FlotillaClient): Promise<void> {
  // Until version 5 is active, an upgraded leader saves no snapshots in a stream with a size limit.
  await client.setStream({ maxEvents: null });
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
}

async function useNewFields(client: FlotillaClient): Promise<void> {
  const ids = (await client.append([{ namespace: '/state/1' }, { namespace: '/state/1' }])).ids();
  assert.deepEqual(
    (await toArray(client.read({ glob: '/state/*', latest: true }))).map(({ id }) => id),
    ids.slice(1),
  );
  const webhook = client.webhook('tenant');
  await webhook.create({ url: 'http://127.0.0.1:1/', glob: '/none', uniqueIds: true });
  const { headerNames, uniqueIds } = await webhook.set({ headers: { 'x-tenant': '7' } });
  assert.deepEqual([headerNames, uniqueIds], [['x-tenant'], true]);
  await webhook.delete();
  const { permissions } = await client.access.createKey('worker', [{ actions: ['consume'], groups: ['held'] }]);
  assert.deepEqual(permissions[0]?.groups, ['held']);
  await client.access.revokeKey('worker');
}
