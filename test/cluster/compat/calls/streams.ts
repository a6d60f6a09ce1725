/** Uses every feature of a stream. If the client's node has no replica of it, the node relays each call. */
import assert from 'node:assert/strict';
import type * as current from '../../../../src/client/index.ts';
import type { FlotillaClient } from '../../../../src/client/index.ts';
import { Receiver } from '../../../support/clients/receiver.ts';
import { until } from '../../../support/until.ts';
import { useConsumers } from './consumers.ts';
import { useEventFeatures } from './events.ts';
import { post } from './http.ts';
import { useSchedules } from './schedules.ts';
import { useTasks } from './tasks.ts';

const ATTRIBUTES = { type: 'paid', contentType: 'text/plain', metadata: { key: 'value' } };

/**
 * `url` is the stream's address in the HTTP API of the same node, and `release` is the module of the client.
 * The stream must be empty.
 */
export async function useStream(client: FlotillaClient, url: string, release: typeof current): Promise<void> {
  const ids = await useEvents(client, url);
  await useChannels(client, ids);
  await useGroups(client, url, ids);
  await useWebhooks(client, ids);
  await useEventFeatures(client, release.defineEvents);
  await useConsumers(client, url);
  await useSchedules(client);
  await useTasks(client, release.defineTask);
  await useBackups(client);
}

async function useEvents(client: FlotillaClient, url: string): Promise<string[]> {
  const { id: first } = await client.produce({ namespace: '/a/1', data: 'one' });
  const producer = await client.openProducer('importer');
  const { id: second } = await producer.produce({ namespace: '/a/2', data: 'two', parentId: first, ...ATTRIBUTES });
  assert.equal((await client.openProducer('importer')).lastSequence, 1);
  await post(`${url}/events`, [{ namespace: '/b', data: 'three' }]);
  await assert.rejects(client.append([{ namespace: '/b' }], { expectNone: '/b' }), { code: 'CONDITION_FAILED' });

  const { timestamp: _, ...event } = (await client.get(second)).toJSON();
  assert.deepEqual(event, { id: second, parentId: first, namespace: '/a/2', data: 'two', ...ATTRIBUTES });
  assert.deepEqual(await idsOf(client.read({ glob: '/a/*', backwards: true })), [second, first]);
  assert.deepEqual(await idsOf(client.read({ startAfter: first, limit: 1 })), [second]);
  assert.deepEqual(
    (await Array.fromAsync(client.namespaces('/a/*'))).map(({ lastId }) => lastId),
    [first, second],
  );
  assert.ok(JSON.stringify(await client.trace(first)).includes(second));
  assert.equal(await client.publish([{ namespace: '/unheard' }]), 0);
  assert.equal((await client.setStream({ maxEvents: 500 })).settings.maxEvents, 500);
  assert.equal((await client.setStream({ history: 'partial' })).settings.history, 'partial');
  assert.equal((await client.setStream({ history: 'complete' })).settings.history, undefined);
  assert.equal((await client.stream()).events, 3);
  return [first, second];
}

async function useChannels(client: FlotillaClient, ids: readonly string[]): Promise<void> {
  const channel = client.channel('c');
  const created = await channel.create({ glob: '/a/*' });
  assert.deepEqual([await channel.info(), await client.channels()], [created, [created]]);
  assert.deepEqual(await idsOf(client.read({ channel: 'c' })), ids);
  await channel.delete();
  assert.deepEqual(await client.channels(), []);
}

async function useGroups(client: FlotillaClient, url: string, ids: readonly string[]): Promise<void> {
  const group = client.group('g', { glob: '/a/*', order: 'all', start: 'end' });
  assert.equal((await group.create()).lag, 0);
  assert.equal((await group.set({ maxDeliveries: 7 })).maxDeliveries, 7);
  await group.reset('beginning');
  for await (const delivery of group.deliveries()) {
    await delivery.park('not now');
    if (delivery.event.id === ids.at(-1)) break;
  }
  assert.equal((await group.info()).parked, 2);
  assert.deepEqual(
    (await Array.fromAsync(group.parked())).map(({ event, reason }) => [event.id, reason]),
    ids.map((id) => [id, 'not now']),
  );
  assert.deepEqual([await group.dropParked({ glob: '/a/1' }), await group.replayParked()], [1, 1]);
  type Pulled = { deliveries: { deliveryId: number; event: { data: string } }[] };
  const { deliveries } = await post<Pulled>(`${url}/groups/g/pull`, { limit: 1, waitMs: 10_000 });
  assert.equal(deliveries[0]?.event.data, 'two');
  await post(`${url}/groups/g/ack`, { acknowledge: deliveries.map(({ deliveryId }) => deliveryId) });
  assert.deepEqual(
    (await client.groups()).map(({ name, inFlight }) => [name, inFlight]),
    [['g', 0]],
  );
  await group.delete();
  await assert.rejects(group.info(), { code: 'NOT_FOUND' });
}

async function useWebhooks(client: FlotillaClient, ids: readonly string[]): Promise<void> {
  const receiver = await Receiver.start();
  const webhook = client.webhook('w');
  const { secret } = await webhook.create({ url: receiver.url, glob: '/a/1', start: 'beginning' });
  const attempt = await until('the webhook has delivered', async () => (await webhook.attempts())[0]);
  assert.deepEqual([attempt.eventId, attempt.status, (await webhook.test()).status], [ids[0], 204, 204]);
  assert.equal((await webhook.set({ maxRedirects: 2 })).maxRedirects, 2);
  assert.notEqual((await webhook.pause()).pausedFor, '');
  assert.equal((await webhook.resume()).pausedFor, '');
  assert.notEqual(await webhook.rotateSecret(), secret);
  assert.deepEqual(
    [await webhook.info(), ...(await client.webhooks())].map(({ url }) => url),
    [receiver.url, receiver.url],
  );
  await webhook.delete();
  assert.deepEqual(await client.webhooks(), []);
  await receiver.stop();
}

async function useBackups(client: FlotillaClient): Promise<void> {
  const [head, ...parts] = await Array.fromAsync(client.readLog());
  assert.ok(head?.kind === 'start' && head.start.checkpoint !== undefined);
  async function* records() {
    for (const part of parts) if (part.kind === 'records') yield part.records;
  }
  const { incarnation } = await client.restoreLog('copy', { checkpoint: head.start.checkpoint, records });
  assert.equal((await client.streams()).find(({ name }) => name === 'copy')?.incarnation, incarnation);
  await client.deleteStream('copy');
}

async function idsOf(events: AsyncIterable<{ readonly id: string }>): Promise<string[]> {
  return (await Array.fromAsync(events)).map(({ id }) => id);
}
