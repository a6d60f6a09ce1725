import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { z } from 'zod';
import { FlotillaError, LIMITS } from '../../../src/base/index.ts';
import { AggregateLoad } from '../../../src/client/aggregates/load.ts';
import { defineEvents, type FlotillaClient, type TagValues } from '../../../src/client/index.ts';
import { EventIndex } from '../../../src/stream/event-index/index.ts';
import { Stream } from '../../../src/stream/index.ts';
import { startTestCluster } from '../../support/in-memory.ts';
import { until } from '../../support/until.ts';
import { retain } from '../derived/fixture.ts';
import { addresses, importUsers, NEEDED, REGISTERED, release, UNTAGGED } from './fixture.ts';

async function appendTagged(client: FlotillaClient, count: number): Promise<void> {
  const { store } = release(client);
  const events = addresses(count).map((email, id) => store.event(REGISTERED, { id }, { email }));
  while (events.length > 0) await client.append(events.splice(0, 500));
}

const failSearches = (context: TestContext, code: FlotillaError['code']) =>
  context.mock.method(Stream.prototype, 'untagged', () => Promise.reject(new FlotillaError(code, 'injected'))).mock;

const missing = (id: string) => ({ ...NEEDED, message: new RegExp(`${id}.*migrate\\(\\)`) });

/** Only the users with a coupon get the tag. */
const optional = (client: FlotillaClient) => release(client, ({ email, coupon }) => ({ email: coupon && email }));

for (const migrates of [false, true])
  test(`a correct program checks only a few events, migrated: ${migrates}`, async () => {
    await using cluster = await startTestCluster();
    if (migrates) await release(cluster.client).store.migrate();
    await appendTagged(cluster.client, 2500);
    const seen = new Set<string>();
    const { store, isTaken } = release(cluster.connect(), ({ email }) => {
      if (typeof email === 'string') seen.add(email);
      return { email };
    });
    for (const email of addresses(3)) await isTaken(email).change(() => []);
    await store.close();
    assert.equal(seen.size, 2 * LIMITS.tagValueSamples);
  });

test('a command starts its check without waiting for its load', async (context) => {
  await using cluster = await startTestCluster();
  const searches = context.mock.method(Stream.prototype, 'untagged');
  const { begin } = AggregateLoad.prototype;
  context.mock.method(AggregateLoad.prototype, 'begin', async function (this: unknown, ...args: unknown[]) {
    await until('the check has started', () => searches.mock.callCount() > 0);
    return await begin.apply(this, args);
  });
  assert.ok(await release(cluster.client).register('ann'));
});

test('the first command finds an untagged event in the middle of a long history', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  await client.typed(UNTAGGED).migrate();
  await appendTagged(client, 1500);
  const id = await importUsers(client, 'ann');
  await appendTagged(client, 1500);
  const { register } = release(client);
  await assert.rejects(register('ann'), missing(id));
  assert.ok(await register('bob'));
  await assert.rejects(register('ann'), missing(id));
  await release(cluster.connect()).store.migrate();
  assert.equal(await register('ann'), false);
});

test('a call fails with its check, and a later command needs none', async (context) => {
  await using cluster = await startTestCluster();
  await cluster.client.typed(UNTAGGED).migrate();
  await importUsers(cluster.client, 'ann');
  const { register, isTaken } = release(cluster.connect());
  // The delay exceeds the client's timeout, so the check fails at once.
  const busy = () => Promise.reject(new FlotillaError('TOO_MANY_REQUESTS', 'busy', { retryAfterMs: 3_600_000 }));
  const outage = context.mock.method(Stream.prototype, 'untagged', busy);
  await assert.rejects(register('ann'), { code: 'TOO_MANY_REQUESTS', retryable: true });
  await assert.rejects(isTaken('ann').read(), { code: 'TOO_MANY_REQUESTS' });
  outage.mock.restore();
  await assert.rejects(register('ann'), NEEDED);
  assert.equal((await Array.fromAsync(cluster.client.read())).length, 1);

  const migrated = release(cluster.connect());
  await migrated.store.migrate();
  assert.ok(await migrated.register('bob'));
  const later = context.mock.method(Stream.prototype, 'untagged', busy);
  assert.ok(await migrated.register('cy'));
  assert.equal(later.mock.callCount(), 0);
  await assert.rejects(migrated.isTaken('cy').read(), { code: 'TOO_MANY_REQUESTS' });
});

test('without the permission, a client checks nothing', async (context) => {
  await using cluster = await startTestCluster();
  await cluster.client.typed(UNTAGGED).migrate();
  await importUsers(cluster.client, 'ann');
  failSearches(context, 'PERMISSION_DENIED');
  assert.ok(await release(cluster.connect()).register('ann'));
});

test('a command retries its check while the node is not ready', async (context) => {
  await using cluster = await startTestCluster();
  await cluster.client.typed(UNTAGGED).migrate();
  await importUsers(cluster.client, 'ann');
  const { mock } = context.mock.method(Stream.prototype, 'untagged');
  mock.mockImplementationOnce(() => Promise.reject(new FlotillaError('NOT_READY', 'building')));
  await assert.rejects(release(cluster.client).register('ann'), NEEDED);
});

for (const isRecorded of [false, true])
  test(`a node without an index does not search a long log, recorded: ${isRecorded}`, async (context) => {
    await using cluster = await startTestCluster();
    const { client } = cluster;
    if (isRecorded) await client.typed(UNTAGGED).migrate();
    await appendTagged(client, 20);
    const id = await importUsers(client, 'ann');
    await appendTagged(client, 20);
    context.mock.method(EventIndex.prototype, 'isShort', ({ from, to }) => to < from);
    context.mock.method(EventIndex.prototype, 'query', async () => undefined);
    const searches = context.mock.method(Stream.prototype, 'untagged');
    const { register } = release(client);
    await assert.rejects(register('ann'), missing(id));
    assert.equal(searches.mock.callCount(), 0);
  });

test('events that rightly lack an optional tag do not hide that it is new, or a later gap', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const others = addresses(2 * LIMITS.untaggedEvents);
  await importUsers(client, ...others, { email: 'ann', coupon: 'x' }, ...others);
  await assert.rejects(optional(client).register('ann'), NEEDED);
  await optional(client).store.migrate();
  const id = await importUsers(client, { email: 'bob', coupon: 'x' });
  await importUsers(client, ...others);
  const { isTaken } = optional(cluster.connect());
  await assert.rejects(isTaken('bob').read(), missing(id));
  assert.equal(await isTaken('cy').read(), false);
});

test('a changed function is checked against the migrated events', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const others = addresses(20).map((email) => ({ email, coupon: 'x' }));
  const id = await importUsers(client, ...others, 'ann');
  await importUsers(client, ...others);
  await optional(client).store.migrate();
  await assert.rejects(release(client, ({ email }) => ({ email: email.trim() })).register('ann'), missing(id));
  await release(client).store.migrate();
  const upper = release(client, ({ email }) => ({ email: email.toUpperCase() }));
  await assert.rejects(upper.register('ANN'), missing(id));
  assert.ok(await upper.register('CY'));
});

test('a check covers more kinds and bytes than one response holds', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const names = addresses(LIMITS.tagQueries + 3).map((name) => `/${name}/added`);
  const kind = { data: z.unknown(), tags: () => ({ shop: 1 }) };
  for (const [at, namespace] of names.entries())
    await client.produce({ namespace, data: ['x'.repeat(at < 2 ? LIMITS.readResponseBytes : 1)] });
  const store = client.typed(defineEvents(Object.fromEntries(names.map((name) => [name, kind]))));
  const count = store.aggregate({ tags: ['shop:1'] }, 0, (events) => events + 1);
  await assert.rejects(count.read(), NEEDED);
  for (const glob of names) await assert.rejects(Array.fromAsync(store.read({ glob, tags: ['shop:1'] })), NEEDED);
});

test('a tag that one branch of another function returns is known, and is checked', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const tagsOf = ({ email, coupon }): TagValues => (coupon === 'firm' ? { email, vat: 'x' } : { email });
  const firm = { email: 'ann', coupon: 'firm' };
  const { store } = release(client, tagsOf);
  await store.produce(store.event(REGISTERED, { id: 1 }, firm));
  assert.equal((await Array.fromAsync(store.read({ tags: { vat: 'x' } }))).length, 1);
  const id = await importUsers(client, firm);
  await assert.rejects(Array.fromAsync(store.read({ tags: { vat: 'x' } })), missing(id));
});

test('a command may check one tag of an existing event, and another of its new event', async () => {
  await using cluster = await startTestCluster();
  const events = defineEvents({
    '/members/{id}': {
      data: z.object({ email: z.string() }),
      tags: (e) => ({ user: e.params.id, email: e.data.email }),
    },
  });
  const store = cluster.client.typed(events);
  const rules = { initial: () => false, evolve: { '/members/{id}': () => true } };
  const inviter = store.aggregate(events.aggregate({ tags: ['user'] }, rules), { user: 1 });
  const address = store.aggregate(events.aggregate({ tags: ['email'] }, rules), { email: 'bob' });
  const joined = events.event('/members/{id}', { id: 2 }, { email: 'bob' });
  assert.equal((await store.change({ inviter, address }, () => [joined]))?.count, 1);
});

test('a check ignores the events that retention has removed', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  await client.typed(UNTAGGED).migrate();
  const id = await importUsers(client, 'ann', 'bob');
  await retain(client, 1);
  const read = (email: string) => Array.fromAsync(release(client).store.read({ tags: { email } }));
  assert.deepEqual(await read('ann'), []);
  await assert.rejects(read('bob'), missing(id));
});
