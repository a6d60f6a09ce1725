import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../../../src/client/index.ts';

export async function useSchedules(client: FlotillaClient): Promise<void> {
  await useScheduledEvents(client);
  await useRecurring(client);
  await useKeepOwner(client);
}

async function useScheduledEvents(client: FlotillaClient): Promise<void> {
  const deliverAt = new Date('2120-01-01T00:00:00Z');
  const { id } = await client.produce({ namespace: '/reminders/1', deliverAt });
  assert.deepEqual(
    (await Array.fromAsync(client.scheduled())).map((event) => [event.id, event.deliverAt]),
    [[id, deliverAt]],
  );
  assert.equal(await client.scheduledState(id), 'pending');
  await client.cancelScheduled(id);
  assert.deepEqual(await Array.fromAsync(client.scheduled()), []);
  // If the cancel call for managers finds nothing, the node tries the call for producers.
  await assert.rejects(client.cancelScheduled('999.1'), { code: 'NOT_FOUND' });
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

async function useKeepOwner(client: FlotillaClient): Promise<void> {
  const schedule = client.recurring('kept');
  const event = { namespace: '/reports/due' };
  const change = { cron: '@monthly', event, keepOwner: true };
  // A plain `set` would create the schedule.
  await assert.rejects(schedule.set(change), { code: 'NOT_FOUND' });
  await schedule.set({ cron: '@yearly', event });
  assert.equal((await schedule.set(change)).cron, '@monthly');
  await schedule.delete();
}
