import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import type { Event, ProjectionProgress } from '../../../src/client/index.ts';
import { shop } from '../../client/typed/shop.ts';
import { FUTURE_ID, GAP, idAt, ordinalOf } from '../../support/ids.ts';
import { until } from '../../support/until.ts';
import { Database, fill, restoredCopy, retain, securedNode, start } from './fixture.ts';

const withStream = await securedNode();
const ignore = (): void => undefined;
const countersOf = (events: Event[]): number[] => events.map(ordinalOf);

test(
  'a projection catches up in batches, follows, and resumes from its checkpoint',
  withStream(async ({ client }) => {
    const projection = client.projection('p', { glob: '/a' });
    const batches: number[][] = [];
    const run = () =>
      start(projection, (events) => batches.push(countersOf(events)), { batchSize: 2, leaseMs: 60_000 });
    await fill(client, '/a', 3);
    const first = run();
    await projection.waitFor();
    await fill(client, '/a', 1);
    const checkpoint = await fill(client, '/skipped', 2);
    await projection.waitFor(checkpoint);
    await first.stop();
    const [info] = await client.projections();
    assert.deepEqual([info?.checkpoint, info?.lag, info?.instance, info?.glob], [checkpoint, 0, undefined, ['/a']]);

    const id = await fill(client, '/a', 1);
    assert.equal((await projection.info()).lag, 1);
    await assert.rejects(projection.waitFor(id, { timeoutMs: 1 }), {
      code: 'DEADLINE_EXCEEDED',
      message: /no instance/,
    });
    await assert.rejects(projection.waitFor(FUTURE_ID), { code: 'POSITION_MISMATCH' });
    run();
    await client.projection('P').waitFor(await idAt(client, 7));
    assert.deepEqual(batches, [[1, 2], [3], [4], [7]]);
    assert.equal((await client.stream()).events, 7);
  }),
);

test(
  'closing the client commits the running batch and hands over to a standby',
  withStream(async ({ client, connect }) => {
    const other = connect();
    const handled: string[] = [];
    const finish = new AbortController();
    const options = { leaseMs: 3_600_000 };
    const first = start(
      other.projection('p'),
      async (events) => {
        handled.push(`first ${countersOf(events)}`);
        await once(finish.signal, 'abort');
      },
      options,
    );
    await fill(client, '/a', 1);
    await until('the batch is running', () => handled.length > 0);
    start(client.projection('p'), (events) => handled.push(`second ${countersOf(events)}`), options);
    const id = await fill(client, '/a', 1);
    const closed = other.close();
    finish.abort();
    await closed;
    await assert.rejects(first.done, { code: 'CANCELLED' });
    await client.projection('p').waitFor(id);
    assert.deepEqual(handled, ['first 1', 'second 2']);
  }),
);

test(
  'a failed batch is redelivered until onError throws',
  withStream(async ({ client }) => {
    await fill(client, '/a', 2);
    const batches: number[][] = [];
    const failure = new Error('the index is down');
    const handler = (events: Event[]): never => {
      batches.push(countersOf(events));
      throw failure;
    };
    const onError = (error: unknown): void => {
      if (batches.length === 2) throw error;
    };
    await assert.rejects(client.projection('p').run(handler, { onError }), failure);
    assert.deepEqual(batches.flat(), [1, 2, 1, 2]);
    assert.equal((await client.projection('p').info()).lag, 2);
  }),
);

test(
  'a commit whose response is lost is not applied twice',
  withStream(async ({ client }) => {
    const database = new Database();
    const errors: unknown[] = [];
    const transaction: Database['transaction'] = async (work) => {
      await database.transaction(work);
      if (database.tables.counters.length === 2 && errors.length === 0) throw new Error('connection lost');
    };
    await fill(client, '/a', 3);
    const onError = (error: unknown): number => errors.push(error);
    database.run(client.projection('p'), { checkpoint: { ...database, transaction }, batchSize: 1, onError });
    await client.projection('p').waitFor();
    assert.deepEqual([database.tables.counters, errors.length], [[1, 2, 3], 1]);
  }),
);

test(
  'a rebuild resets the read model, and a seek keeps it',
  withStream(async ({ client }) => {
    const database = new Database();
    await fill(client, '/b', 1);
    await fill(client, '/a', 2);
    const [narrow, wide] = [client.projection('p', { glob: '/a' }), client.projection('p', { glob: '/*' })];
    const outdated = database.run(narrow);
    await narrow.waitFor();
    await narrow.seek(await idAt(client, 2));
    await narrow.waitFor();
    assert.deepEqual(database.tables.counters, [2, 3, 3]);

    await assert.rejects(wide.run(ignore), { code: 'ALREADY_EXISTS' });
    await wide.rebuild();
    await assert.rejects(outdated.done, { code: 'ALREADY_EXISTS' });
    await assert.rejects(database.run(wide, { reset: undefined }).done, { message: /^reset: is required/ });
    const progress: ProjectionProgress[] = [];
    database.run(wide, { batchSize: 2, onProgress: (each) => progress.push(each) });
    await wide.waitFor();
    assert.deepEqual(database.tables.counters, [1, 2, 3]);
    assert.deepEqual(
      progress.map(({ position, end }) => `${position}/${end}`),
      [`${GAP + 2}/${GAP + 3}`, `${GAP + 3}/${GAP + 3}`],
    );
  }),
);

test(
  'a running instance catches up again if its database is restored from a backup',
  withStream(async ({ client }) => {
    const database = new Database();
    const projection = client.projection('p');
    database.run(projection, { onError: ignore });
    await projection.waitFor(await fill(client, '/a', 1));
    const backup = database.tables;
    await projection.waitFor(await fill(client, '/a', 1));
    database.tables = backup;
    await projection.waitFor(await fill(client, '/a', 1));
    assert.deepEqual(database.tables.counters, [1, 2, 3]);
  }),
);

test(
  'a checkpoint is not used in a restored or recreated stream without a seek or rebuild',
  withStream(async (fixture) => {
    const { client, stream } = fixture;
    const database = new Database();
    const projection = client.projection('p');
    const running = database.run(projection, { onError: ignore });
    const id = await fill(client, '/a', 2);
    await projection.waitFor(id);
    const copy = await restoredCopy(fixture);
    await client.deleteStream(stream);
    await assert.rejects(running.done, { code: 'NOT_FOUND' });

    const restored = copy.projection('p');
    await assert.rejects(restored.run(ignore), { code: 'POSITION_MISMATCH' });
    assert.equal((await restored.info()).checkpoint, id);
    await restored.seek(id);
    const resumed = database.run(restored);
    await restored.waitFor(await fill(copy, '/a', 1));
    assert.deepEqual(database.tables.counters, [1, 2, 3]);
    await restored.delete();
    await assert.rejects(resumed.done, { code: 'NOT_FOUND' });

    await client.createStream(stream);
    await assert.rejects(database.run(projection).done, { code: 'POSITION_MISMATCH' });
    await projection.rebuild();
    database.run(projection);
    await projection.waitFor(await fill(fixture.connect(), '/a', 1));
    assert.deepEqual(database.tables.counters, [1]);
  }),
);

test(
  'retention fails a stopped projection, but not a running one whose filter skips the removed events',
  withStream(async ({ client }) => {
    const [stopped, narrow] = [client.projection('stopped'), client.projection('narrow', { glob: '/rare' })];
    const [all, rare] = [new Database(), new Database()];
    const [first, second] = [all.run(stopped), rare.run(narrow, { leaseMs: 60_000 })];
    await stopped.waitFor();
    await first.stop();
    await narrow.waitFor(await fill(client, '/rare', 1));
    const id = await fill(client, '/a', 9);
    await retain(client, 2);
    await until('the checkpoint has followed', async () => (await narrow.info()).checkpoint === id);
    await second.stop();

    await assert.rejects(all.run(stopped).done, { code: 'POSITION_REMOVED' });
    await assert.rejects(stopped.rebuild(), { code: 'POSITION_REMOVED' });
    await stopped.rebuild({ history: 'partial' });
    all.run(stopped);
    await stopped.waitFor();
    assert.deepEqual(all.tables.counters, [9, 10]);
    rare.run(narrow);
    await narrow.waitFor(await fill(client, '/rare', 1));
    assert.deepEqual(rare.tables.counters, [1, 11]);
  }),
);

test(
  'a restricted caller can use only projections within its namespaces',
  withStream(async ({ client, connectWith }) => {
    await client.projection('all', { glob: '/**' }).rebuild();
    const namespaces = ['/a/**'];
    const tenant = await connectWith({ actions: ['read', 'consume', 'manage'], namespaces });
    const hidden = tenant.projection('all');
    const replacement = tenant.projection('all', { glob: '/a/1' });
    for (const call of [
      () => hidden.info(),
      () => hidden.run(ignore),
      () => hidden.delete(),
      () => replacement.rebuild(),
    ])
      await assert.rejects(call, { code: 'NOT_FOUND' });
    await assert.rejects(tenant.projection('b', { glob: '/b/*' }).run(ignore), { code: 'PERMISSION_DENIED' });
    const partialReader = await connectWith({ actions: ['consume'] }, { actions: ['read'], namespaces });
    await assert.rejects(partialReader.projection('all').run(ignore), { code: 'PERMISSION_DENIED' });

    const database = new Database();
    database.run(tenant.projection('own'));
    await fill(client, '/a/1', 1);
    await tenant.projection('own').waitFor(await fill(client, '/b/1', 1));
    assert.deepEqual(database.tables.counters, [1]);
    assert.deepEqual(
      (await tenant.projections()).map(({ name, glob }) => [name, glob]),
      [['own', namespaces]],
    );
  }),
);

test(
  'a typed projection decodes events, and stops at one that does not match',
  withStream(async ({ client }) => {
    const projection = client.typed(shop).projection('p', { glob: '/orders/*/placed' });
    const totals = new Set<number>();
    const { done } = start(projection, (events) => events.map(({ data }) => totals.add(data.total)));
    const order = { namespace: '/orders/7/placed', data: { customer: 'ann', total: 42 } };
    await client.append([order, { ...order, data: { total: 'none' } }]);
    await assert.rejects(done, { code: 'UNEXPECTED_EVENT' });
    assert.deepEqual([...totals], [42]);
  }),
);

test(
  "invalid options and faulty stores are rejected with the option's name",
  withStream(async ({ client }) => {
    assert.throws(() => client.projection('a b'), { message: /^name: / });
    assert.throws(() => client.projection('p', { checkpoint: {} } as never), { message: /"checkpoint"/ });
    const store = (methods: object): object => ({ checkpoint: { ...new Database(), ...methods } });
    const cases: [options: object, message: RegExp][] = [
      [{ batchSize: 0 }, /^batchSize: /],
      [{ leaseMs: Number.NaN }, /^leaseMs: /],
      [{ store: new Database() }, /"store"/],
      [{ glob: '/a' }, /"glob"/],
      [store({ load: 5 }), /^checkpoint.load: /],
      [store({ load: () => ({ rows: [] }) }), /^checkpoint.load: /],
      [store({ compareAndSet: () => ({ rowCount: 0 }) }), /^checkpoint.compareAndSet: /],
      [store({ transaction: ignore }), /^checkpoint.transaction: /],
    ];
    for (const [options, message] of cases)
      await assert.rejects(client.projection('p').run(ignore, options), { code: 'INVALID_ARGUMENT', message });
  }),
);
