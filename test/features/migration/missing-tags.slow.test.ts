/** Tests that a call is refused exactly if it would miss a stored event that lacks a derived tag. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { startTestCluster } from '../../support/in-memory.ts';
import { until } from '../../support/until.ts';
import { addresses, importUsers, NEEDED, REGISTERED, release } from './fixture.ts';

type App = ReturnType<typeof release>;

const user = ({ store }: App, email: string) => store.event(REGISTERED, { id: 9 }, { email });

const SELECTIONS: Record<string, (app: App, email: string) => Promise<unknown>> = {
  command: ({ register }, email) => register(email),
  load: ({ isTaken }, email) => isTaken(email).load(),
  'inline aggregate': ({ store }, email) => store.aggregate({ tags: [`email:${email}`] }, 0, (n) => n + 1).read(),
  read: ({ store }, email) => Array.fromAsync(store.read({ tags: { email } })),
  batches: ({ store }, email) =>
    Array.fromAsync(store.readBatches({ anyOf: [{ subtree: '/users', tags: { email } }] })),
  condition: (app, email) => app.store.append([user(app, 'cy')], { expectNone: [{ tags: { email } }] }),
  projection: ({ store }, email) => store.projection(email, { tags: { email } }).create(),
  group: ({ store }, email) => store.group(email, { tags: { email } }).create(),
};

for (const [name, select] of Object.entries(SELECTIONS))
  test(`one untagged event refuses only its own value, and more than a page refuse all: ${name}`, async () => {
    await using cluster = await startTestCluster();
    const { client } = cluster;
    await importUsers(client, 'ann');
    const app = release(client);
    await assert.rejects(select(app, 'ann'), NEEDED);
    assert.equal((await Array.fromAsync(client.read())).length, 1);
    assert.deepEqual([await client.groups(), await client.projections()], [[], []]);
    await select(app, 'bob');
    await importUsers(client, ...addresses(LIMITS.untaggedEvents));
    const later = release(client);
    await assert.rejects(select(later, 'dan'), { ...NEEDED, message: /more than 100 .*migrate\(\)/ });
    await release(cluster.connect()).store.migrate();
    await select(later, 'dan');
  });

test('a read or a condition whose range excludes the untagged event is not refused', async () => {
  await using cluster = await startTestCluster();
  const after = await importUsers(cluster.client, 'ann');
  const [app, tags] = [release(cluster.client), { email: 'ann' }];
  assert.deepEqual(await Array.fromAsync(app.store.read({ tags, startAfter: after })), []);
  assert.deepEqual(await Array.fromAsync(app.store.read({ tags, exclude: '/users/0/*' })), []);
  assert.equal((await app.store.append([user(app, 'ann')], { expectNone: { tags }, after })).count, 1);
});

test('later appends and close() wait for an append whose condition is being checked', async () => {
  await using cluster = await startTestCluster();
  const app = release(cluster.connect());
  const appends = [
    app.store.produce(user(app, 'ann'), { expectNone: { tags: { email: 'ann' } } }),
    app.store.produce(user(app, 'bob')),
  ];
  await Promise.all([...appends, app.store.close()]);
  assert.deepEqual(
    (await Array.fromAsync(cluster.client.read())).flatMap(({ tags }) => tags),
    ['email:ann', 'email:bob'],
  );
});

test('a retry of a conditional append gets its receipt although an untagged event has arrived', async () => {
  await using cluster = await startTestCluster();
  const options = { expectNone: { tags: { email: 'ann' } }, idempotencyKey: 'ann' };
  const append = (app: App) => app.store.produce(user(app, 'ann'), options);
  const { id } = await append(release(cluster.client));
  await importUsers(cluster.client, 'ann');
  assert.equal((await append(release(cluster.client))).id, id);
});

test('a new consumer group is refused if it would skip events with added tags', async () => {
  await using cluster = await startTestCluster();
  const after = await importUsers(cluster.client, 'ann');
  const { store, register } = release(cluster.client);
  await store.migrate();
  await register('bob');
  const tags = { email: 'ann' };
  const refusal = { code: 'INVALID_ARGUMENT', message: /would skip .*select by template/ };
  await assert.rejects(store.group('all', { tags }).create(), refusal);
  const plain = { anyOf: [{ tags: ['email:cy'] }, { tags: ['email:ann'] }] };
  await assert.rejects(cluster.client.group('untyped', plain).create(), refusal);
  await assert.rejects(cluster.client.webhook('hook').create({ url: 'https://localhost/', ...plain }), refusal);
  assert.deepEqual(await cluster.client.groups(), []);
  await cluster.client.group('by-glob', { anyOf: [...plain.anyOf, { glob: '/users/**' }] }).create();
  await cluster.client.group('other-kind', { ...plain, glob: '/orders/*' }).create();
  await store.group('bob', { tags: { email: 'bob' } }).create();
  await store.group('after', { tags, start: { after } }).create();
  await store.group('end', { tags, start: 'end' }).create();
  await store.group('end', { tags }).create();
});

test('a new consumer group may select events that had its tag before others got theirs', async () => {
  await using cluster = await startTestCluster();
  const app = release(cluster.client);
  await app.register('bob');
  await importUsers(cluster.client, 'ann');
  await app.store.migrate();
  assert.equal((await app.store.group('bob', { tags: { email: 'bob' } }).create()).backlog, 1);
});

test('an untagged event stops no existing consumer or running tail', async () => {
  await using cluster = await startTestCluster();
  const [app, tags] = [release(cluster.client), { email: 'ann' }];
  await app.store.group('mail', { tags }).create();
  await app.store.projection('view', { tags }).create();
  await app.store.produce(user(app, 'ann'));
  const tail = app.store.tail({ tags });
  await tail.next();
  await importUsers(cluster.client, 'ann');
  const { id } = await app.store.produce(user(app, 'ann'));
  assert.equal((await tail.next()).value?.id, id);
  await tail.return();
  const { store } = release(cluster.client);
  await store.group('mail', { tags }).create();
  await store.projection('view', { tags }).create();
});

test('a job whose handler needs the migration uses no attempt, and runs after it', async () => {
  await using cluster = await startTestCluster();
  await importUsers(cluster.client, 'ann');
  const { store, isTaken } = release(cluster.client);
  const [group, stop, results] = [store.group('mail', { maxDeliveries: 1 }), new AbortController(), [] as unknown[]];
  await group.create();
  const running = group.run(async ({ attempt }) => results.push([await isTaken('ann').read(), attempt]), {
    signal: stop.signal,
  });
  await until('the job is declined', async () => (await group.info()).declined === 1);
  await release(cluster.connect()).store.migrate();
  await until('the job has run', () => results.length > 0);
  stop.abort();
  await running;
  assert.deepEqual(results, [[true, 1]]);
});
