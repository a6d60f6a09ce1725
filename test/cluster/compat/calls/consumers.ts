import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../../../src/client/index.ts';
import { until } from '../../../support/until.ts';
import { get, post } from './http.ts';

/** `url` is the stream's address in the HTTP API. The stream must have no consumer groups or projections. */
export async function useConsumers(client: FlotillaClient, url: string): Promise<void> {
  await usePausedGroups(client);
  await useRetries(client);
  await useSingleJobs(client, url);
  await useJobResults(client, url);
  await useJobFailures(client);
  await useQueues(client);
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

/** Creates a consumer group with one job that was answered with an event, and returns the job's id. */
export async function answerJob(client: FlotillaClient, name: string): Promise<string> {
  const group = client.group(name, { glob: `/${name}/*` });
  const { id } = await group.enqueue({ namespace: `/${name}/1` });
  for await (const delivery of group.deliveries()) {
    await delivery.respond([{ namespace: '/results', type: 'done', data: 'result' }]);
    break;
  }
  return id;
}

async function useJobResults(client: FlotillaClient, url: string): Promise<void> {
  const id = await answerJob(client, 'ocr');
  const group = client.group('ocr');
  assert.deepEqual(
    (await group.waitFor(id)).map((event) => [event.parentId, event.text()]),
    [[id, 'result']],
  );
  const { events } = await get<{ events: { data: string }[] }>(`${url}/groups/ocr/jobs/${id}/result`);
  assert.deepEqual(
    events.map(({ data }) => data),
    ['result'],
  );

  const job = { namespace: '/ocr/2', delayMs: 3_600_000 };
  const scheduled = await group.enqueue(job, { unique: true });
  const repeated = await group.enqueue(job, { unique: true });
  assert.deepEqual([repeated.id, repeated.isDuplicate], [scheduled.id, true]);
  await assert.rejects(group.enqueue({ namespace: '/unselected' }), { code: 'INVALID_ARGUMENT' });
  const [state] = await Promise.all([
    client.withMetadata({ user: 'ann' }).group('ocr').cancel(scheduled.id),
    assert.rejects(group.waitFor(scheduled.id), { code: 'JOB_CANCELLED' }),
  ]);
  assert.equal(state, 'cancelled');
  await client.cancelScheduled(scheduled.id);
  await group.delete();
}

async function useJobFailures(client: FlotillaClient): Promise<void> {
  const group = client.group('failing', { glob: '/failing', maxDeliveries: 1 });
  const { id } = await group.enqueue({ namespace: '/failing' });
  const stop = new AbortController();
  const fail = () => Promise.reject(new Error('out of paper'));
  const running = group.run(fail, { signal: stop.signal, onFailure: () => undefined });
  await Promise.all([running, assert.rejects(group.waitFor(id), { code: 'JOB_PARKED' }).finally(() => stop.abort())]);
  const failure = await until('the failure is stored', async () => (await group.job(id)).failures[0]);
  assert.match(failure.error, /out of paper/);
  await group.delete();
}

async function useQueues(client: FlotillaClient): Promise<void> {
  const [, urgent] = (await client.append([{ namespace: '/queued/bulk' }, { namespace: '/queued/urgent' }])).ids();
  const queues = { priorities: [{ subtree: '/queued/urgent' }], fairness: { by: '/queued/{tenant}' } };
  const group = client.group('queued', { subtree: '/queued', ...queues });
  const { priorities, fairness } = await group.create();
  assert.deepEqual([priorities?.length, fairness?.by], [1, queues.fairness.by]);
  assert.equal(await nextDelivered(client, 'queued'), urgent);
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
