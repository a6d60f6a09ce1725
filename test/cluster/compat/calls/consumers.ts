import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../../../src/client/index.ts';
import { until } from '../../../support/until.ts';
import { get, post } from './http.ts';

/** `url` is the stream's address in the HTTP API. The stream must have no consumer groups or projections. */
export async function useConsumers(client: FlotillaClient, url: string): Promise<void> {
  await usePausedGroups(client);
  await useRetries(client);
  await useSingleJobs(client, url);
  await useDeliveryLimits(client);
  await useMissedEvents(client);
  await useProjectionRun(client);
  await useProjectionChanges(client);
  await useWebhookHeaders(client);
}

async function usePausedGroups(client: FlotillaClient): Promise<void> {
  const group = client.group('held', { glob: '/none' });
  await group.create();
  assert.deepEqual([(await group.pause()).paused, (await group.resume()).paused], [true, false]);
  await group.delete();
}

async function useRetries(client: FlotillaClient): Promise<void> {
  const tags = ['customer:9'];
  const { id } = await client.produce({ namespace: '/customers/9/joined', tags });
  const group = client.group('jobs', { tags, orderBy: ['/customers/{id}'], backoffMs: 300_000 });
  for await (const delivery of group.deliveries()) {
    await delivery.retry();
    break;
  }
  await until('the job is listed', async () => (await group.jobs()).length === 1);
  assert.equal(await group.retryNow(), 1);
  assert.equal(await group.parkNow({ ids: [id] }), 1);
  await group.delete();
}

async function useSingleJobs(client: FlotillaClient, url: string): Promise<void> {
  const group = client.group('scans', { glob: '/scans/*' });
  await group.create();
  const [answered = '', cancelled = ''] = (
    await client.append([{ namespace: '/scans/1' }, { namespace: '/scans/2' }])
  ).ids();
  type Jobs = { jobs: { id: string; group?: string }[] };
  assert.deepEqual(
    (await get<Jobs>(`${url}/groups/scans/waiting`)).jobs.map(({ id }) => id),
    [answered, cancelled],
  );
  assert.deepEqual(
    (await get<Jobs>(`${url}/events/${answered}/jobs`)).jobs.map((job) => job.group),
    ['scans'],
  );
  assert.equal(await group.cancel(cancelled), 'cancelled');
  type Pulled = { deliveries: { deliveryId: number }[] };
  const { deliveries } = await post<Pulled>(`${url}/groups/scans/pull`, { limit: 1, waitMs: 10_000 });
  const acknowledge = deliveries.map(({ deliveryId }) => deliveryId);
  const { lastId } = await post<{ lastId: string }>(`${url}/groups/scans/ack`, {
    acknowledge,
    events: [{ namespace: '/scanned' }],
  });
  assert.equal((await client.get(lastId)).parentId, answered);
  assert.deepEqual([(await group.job(answered)).state, (await group.job(cancelled)).state], ['finished', 'cancelled']);
  await group.delete();
}

async function useDeliveryLimits(client: FlotillaClient): Promise<void> {
  await client.produce({ namespace: '/limited' });
  const limits = { rateLimit: { max: 5, perMs: 1000 }, holdOnPark: true };
  const group = client.group('limited', { glob: '/limited', ...limits });
  for await (const delivery of group.deliveries()) {
    await delivery.postpone({ afterMs: 3_600_000 });
    break;
  }
  await until('the job is postponed', async () => (await group.jobs())[0]?.reason === 'postponed');
  const { rateLimit, holdOnPark } = await group.info();
  assert.deepEqual({ rateLimit, holdOnPark }, limits);
  await group.delete();
}

/** Creates a consumer group and a projection that have missed one event, and returns its id. */
export async function missEvent(client: FlotillaClient, name: string): Promise<string> {
  const [added, first] = [`/${name}/added`, `/${name}/first`];
  const { id } = await client.produce({ namespace: added });
  await client.produce({ namespace: first });
  await nextDelivered(client, name, first);
  const stop = new AbortController();
  await client.projection(name, { glob: first }).run(() => stop.abort(), { signal: stop.signal });
  await client.group(name, { glob: [first, added] }).setFilter();
  await client.projection(name, { glob: [first, added] }).setFilter();
  await until('the event counts as missed', async () => (await client.group(name).info()).missed === 1);
  return id;
}

async function nextDelivered(client: FlotillaClient, name: string, glob?: string): Promise<string> {
  for await (const delivery of client.group(name, glob === undefined ? {} : { glob }).deliveries()) {
    await delivery.acknowledge();
    return delivery.event.id;
  }
  return assert.fail(`${name} has ended`);
}

async function useMissedEvents(client: FlotillaClient): Promise<void> {
  for (const name of ['replayMissed', 'dropMissed'] as const) {
    const id = await missEvent(client, name);
    const [group, projection] = [client.group(name), client.projection(name)];
    assert.equal((await projection.info()).missedEvent, id);
    assert.equal(await group[name](), 1);
    await projection[name]();
    if (name === 'dropMissed') assert.equal((await projection.info()).missedEvent, undefined);
    else assert.equal(await nextDelivered(client, name), id);
    await Promise.all([group.delete(), projection.delete()]);
  }
}

async function useProjectionRun(client: FlotillaClient): Promise<void> {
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

async function useProjectionChanges(client: FlotillaClient): Promise<void> {
  const { id } = await client.produce({ namespace: '/customers/8/joined' });
  await client.projection('customers', { glob: '/customers/**' }).rebuild();
  const glob = ['/customers/**', '/guests/**'];
  const projection = client.projection('customers', { glob });
  await projection.setFilter();
  await projection.skip(id);
  const info = await projection.info();
  assert.deepEqual([info.glob, info.skipped], [glob, [id]]);
  await projection.delete();
}

async function useWebhookHeaders(client: FlotillaClient): Promise<void> {
  const webhook = client.webhook('tenant');
  await webhook.create({ url: 'http://127.0.0.1:1/', glob: '/none', uniqueIds: true });
  const { headerNames, uniqueIds } = await webhook.set({ headers: { 'x-tenant': '7' } });
  assert.deepEqual([headerNames, uniqueIds], [['x-tenant'], true]);
  await webhook.delete();
}
