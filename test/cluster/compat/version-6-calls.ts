/** Uses the calls, and the fields of older calls, that release 0.4.0 added. */
import assert from 'node:assert/strict';
import type { defineEvents, FlotillaClient } from '../../../src/client/index.js';
import { toArray } from '../../support/to-array.js';
import { until } from '../../support/until.js';

/** `define` must be from the same release as the client. */
export async function useVersion6(client: FlotillaClient, define: typeof defineEvents): Promise<void> {
  await useImports(client);
  await useDefinitions(client, define);
  await useRecurring(client);
  await useMissedEvents(client);
  await useDeliveryLimits(client);
  const appendAs = (user: string) =>
    client.withMetadata({ user }).append([{ namespace: '/requests/1' }], { idempotencyKey: 'request' });
  assert.deepEqual([(await appendAs('ann')).isDuplicate, (await appendAs('bob')).isDuplicate], [false, true]);
  await assert.rejects(client.erase({ glob: '/history/*' }, { maxEvents: 1 }), { reason: 'TOO_MANY_EVENTS' });
  const { firstDeletedId } = await client.setStream({ maxEvents: 1 }, { dryRun: true });
  assert.equal(firstDeletedId, (await client.stream()).firstId);
}

/** The cluster must have a continuous backup. */
export async function useBackupStatus(client: FlotillaClient, stream: string): Promise<void> {
  const { counter } = (await client.produce({ namespace: '/uploaded' })).eventId;
  const { lastIndex, lastCounter } = await until('the event is uploaded', async () =>
    (await client.backupStatus()).streams.find((each) => each.stream === stream && each.lastCounter === counter),
  );
  await client.recordBackup({ incarnation: (await client.stream()).incarnation, lastIndex, lastCounter });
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
  for await (const delivery of client.group(name, { glob })) {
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
    // The projection does not run again, because a replay of 0.4.0 fails unless node 1 received the events.
    await projection[name]();
    if (name === 'dropMissed') assert.equal((await projection.info()).missedEvent, undefined);
    else assert.equal(await nextDelivered(client, name), id);
    await Promise.all([group.delete(), projection.delete()]);
  }
}

async function useImports(client: FlotillaClient): Promise<void> {
  async function* rowsAfter(cursor = 0) {
    for (let day = cursor + 1; day <= 2; day++)
      yield { cursor: day, event: { namespace: `/history/${day}`, occurredAt: `2020-01-0${day}T09:00:00Z` } };
  }
  for (const imported of [2, 0]) assert.equal((await client.import('history', rowsAfter)).imported, imported);
  assert.equal((await client.verifyImport('history', rowsAfter)).matched, 2);
  assert.deepEqual(
    (await toArray(client.read({ occurredUntil: '2020-01-02' }))).map(({ occurredAt }) => occurredAt),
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

async function useRecurring(client: FlotillaClient): Promise<void> {
  const schedule = client.recurring('yearly');
  await schedule.set({ cron: '0 3 1 1 *', timeZone: 'Europe/Berlin', event: { namespace: '/reports/due' } });
  await schedule.pause();
  const { id } = await schedule.trigger();
  const info = await schedule.info();
  assert.deepEqual([info.timeZone, info.pausedReason, info.lastEventId], ['Europe/Berlin', 'manual', id]);
  assert.deepEqual(await client.recurringSchedules(), [info]);
  await schedule.delete();
  // If the call for managers finds nothing, the node tries the call for producers.
  for (const verb of ['pause', 'resume', 'delete'] as const)
    await assert.rejects(schedule[verb](), { code: 'NOT_FOUND' });
}

async function useDeliveryLimits(client: FlotillaClient): Promise<void> {
  const limits = { rateLimit: { max: 5, perMs: 1000 }, holdOnPark: true };
  const group = client.group('limited', { glob: '/history/1', ...limits });
  for await (const delivery of group) {
    await delivery.postpone({ afterMs: 3_600_000 });
    break;
  }
  await until('the job is postponed', async () => (await group.jobs())[0]?.reason === 'postponed');
  const { rateLimit, holdOnPark } = await group.info();
  assert.deepEqual({ rateLimit, holdOnPark }, limits);
  await group.delete();
}
