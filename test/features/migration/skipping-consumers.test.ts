/** A reset or a new filter is refused exactly if it makes a consumer skip an event that has an added tag. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineEvents, type FlotillaClient } from '../../../src/client/index.ts';
import { withTestCluster } from '../../support/in-memory.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';

const tags = ['city:Köln'];
const SKIPS = { code: 'INVALID_ARGUMENT', message: /would skip the events that got a tag later/ };

async function produceTaggedLater(client: FlotillaClient, namespace = '/users/1'): Promise<string> {
  const { id } = await client.produce({ namespace });
  await client.addTags([{ id, tags }]);
  return id;
}

test(
  'a reset is refused if it moves back before such an event',
  withTestCluster({}, async ({ client }) => {
    const first = await client.produce({ namespace: '/users/0', tags });
    const after = await produceTaggedLater(client);
    await client.produce({ namespace: '/users/2', tags });
    const group = client.group('mail', { tags, start: 'end' });
    const before = await group.create();
    for (const start of ['beginning', { after: first.id }, { since: new Date('2020-01-01') }] as const)
      await assert.rejects(group.reset(start), SKIPS);
    assert.equal((await group.info()).position, before.position);
    assert.equal((await group.reset({ after })).backlog, 1);
    await group.set({ glob: '/users/*' });
    assert.equal((await group.reset('beginning')).backlog, 3);
  }),
);

test(
  'a consumer group that skips such an event already can move forward, and keep or narrow its filter',
  withTestCluster({}, async ({ client }) => {
    const group = client.group('mail', { tags });
    await group.create();
    const { id } = await client.produce({ namespace: '/users/0', tags });
    await produceTaggedLater(client);
    await group.setFilter();
    await group.set({ tags, glob: '/users/*' });
    await group.set({ maxDeliveries: 3 });
    assert.equal((await group.reset({ after: id })).backlog, 0);
  }),
);

test(
  'a filter is refused if it would skip such an event, until the event is settled',
  withTestCluster({}, async ({ client }) => {
    await client.group('mail', { glob: '/users/*' }).create();
    await client.group('other', { tags: ['other'] }).create();
    const id = await produceTaggedLater(client);
    for (const name of ['mail', 'other']) {
      await assert.rejects(client.group(name).set({ tags }), SKIPS);
      await assert.rejects(client.group(name, { anyOf: [{ tags }] }).setFilter(), SKIPS);
      await assert.rejects(client.group(name, { tags, applySettings: true }).create(), SKIPS);
    }
    assert.equal((await client.group('mail').info()).backlog, 1);
    await client.group('other').set({ tags, glob: '/orders/*' });
    await assert.rejects(client.group('other', { tags, glob: '/users/*', growFilter: true }).create(), SKIPS);
    for await (const delivery of client.group('mail').deliveries()) {
      await delivery.acknowledge();
      break;
    }
    await client.group('mail').waitFor(id);
    await client.group('mail').set({ tags });
  }),
);

async function settleFirst(client: FlotillaClient, name: string): Promise<string> {
  for await (const delivery of client.group(name).deliveries()) {
    await delivery.acknowledge();
    await client.group(name).waitFor(delivery.event.id);
    return delivery.event.namespace;
  }
  throw new Error('no delivery');
}

test(
  'a replay of missed events is refused if it would skip such an event',
  withTestCluster({}, async ({ client }) => {
    const mail = (glob: string) => client.group('mail', { tags, glob, growFilter: true });
    await mail('/orders/*').create();
    await produceTaggedLater(client);
    await client.append(['/users/2', '/notes/1', '/orders/1'].map((namespace) => ({ namespace, tags })));
    await settleFirst(client, 'mail');
    assert.equal((await mail('/users/*').create()).missed, 1);
    await assert.rejects(mail('/users/*').replayMissed(), SKIPS);
    assert.equal(await mail('/users/*').dropMissed(), 1);
    await mail('/notes/*').create();
    assert.equal(await mail('/notes/*').replayMissed(), 1);
  }),
);

test(
  'a worker is refused if the rewind for its new kind would skip such an event',
  withTestCluster({}, async ({ client }) => {
    const city = { tags: () => ({ city: 'Köln' }) };
    const first = defineEvents({ '/orders/{id}': city });
    const mail = (events = first) => client.typed(events).group('mail', { tags: { city: 'Köln' } });
    await mail().create();
    await produceTaggedLater(client);
    await client.append(['/notes/1', '/orders/1'].map((namespace) => ({ namespace, tags })));
    await settleFirst(client, 'mail');
    await assert.rejects(mail(first.merge(defineEvents({ '/users/{id}': city })) as never).create(), SKIPS);
    await mail(first.merge(defineEvents({ '/notes/{id}': city })) as never).create();
    assert.equal(await settleFirst(client, 'mail'), '/notes/1');
  }),
);

test(
  'an event that gets a tag before it is due is delivered with that tag',
  withTestCluster({}, async (cluster) => {
    const { client } = cluster;
    const { id } = await client.produce({ namespace: '/users/1', deliverAt: new Date(Date.now() + 3_600_000) });
    await client.addTags([{ id, tags }]);
    await client.group('mail', { tags, start: 'end' }).create();
    await cluster.advanceTime(2 * 3_600_000);
    assert.equal(await settleFirst(client, 'mail'), '/users/1');
  }),
);

test(
  'a reset and a filter change of a webhook or consumer group are refused through the CLI and HTTP',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const [client, node] = [cluster.client(), cluster.node(1)];
    const url = 'http://127.0.0.1:1/';
    await client.webhook('hook').create({ url });
    await client.webhook('hook').pause();
    await client.group('group').create();
    await produceTaggedLater(client);
    await client.webhook('late-hook').create({ url, tags, start: 'end' });
    await client.group('late-group', { tags, start: 'end' }).create();
    await assert.rejects(client.webhook('hook').set({ tags }), SKIPS);
    for (const args of [
      ['webhook', 'set', 'hook', '--tag', ...tags],
      ['group', 'set', 'group', '--tag', ...tags],
      ['webhook', 'reset', 'late-hook', '--to', 'beginning', '--yes'],
      ['group', 'reset', 'late-group', '--to', 'beginning', '--yes'],
    ])
      assert.match((await cluster.command(node, args)).stderr, SKIPS.message);
    const response = await fetch(`http://127.0.0.1:${node.port + 1000}/v1/streams/default/groups/late-group/reset`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ since: '1h' }),
    });
    assert.match(await response.text(), SKIPS.message);
  }),
);

test(
  'the check decodes no links of other tags',
  withTestCluster({}, async ({ client }, context) => {
    await produceTaggedLater(client);
    await client.append(Array.from({ length: 100 }, () => ({ namespace: '/orders/1' })));
    for await (const { id } of client.read({ glob: '/orders/*' })) await client.addTags([{ id, tags: ['other'] }]);
    const { mock } = context.mock.method(Buffer.prototype, 'toString');
    await assert.rejects(client.group('mail', { tags }).create(), SKIPS);
    assert.equal(mock.calls.filter(({ result }) => result === 'other').length, 0);
  }),
);
