/** Tests a projection that is shared by deployments with different filters and event definitions. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Event, FlotillaError, type ProjectionContext } from '../../../src/client/index.ts';
import { ordinalOf } from '../../support/ids.ts';
import { until } from '../../support/until.ts';
import { Database, fill, securedNode, start, type Tables } from './fixture.ts';

const withStream = await securedNode();
const ignore = (): void => undefined;
const OLD = { glob: ['/placed'], growFilter: true };
const NEW = { glob: ['/placed', '/refunded'], growFilter: true };

test(
  'a widened filter applies from the checkpoint onward, and only setFilter narrows it',
  withStream(async ({ client }) => {
    const database = new Database();
    const [old, grown] = [client.projection('p', OLD), client.projection('p', NEW)];
    const catchUp = async (projection: typeof old): Promise<void> => {
      const running = database.run(projection);
      await until('it runs', async () => (await client.projections())[0]?.instance !== undefined);
      await projection.waitFor();
      await running.stop();
    };
    await fill(client, '/placed', 1);
    await fill(client, '/refunded', 1);
    await catchUp(old);
    await catchUp(grown);
    await fill(client, '/refunded', 1);
    await catchUp(grown);
    assert.deepEqual(database.tables.counters, [1, 2, 3]);
    await old.rebuild();
    await catchUp(grown);
    const { glob, missedEvent } = await old.info();
    assert.deepEqual([database.tables.counters, glob, missedEvent], [[1, 2, 3], NEW.glob, undefined]);

    for (const options of [{ glob: '/placed' }, { ...NEW, types: ['other'] }])
      await assert.rejects(client.projection('p', options).run(ignore), { code: 'ALREADY_EXISTS' });
    await old.setFilter();
    await fill(client, '/refunded', 1);
    await fill(client, '/placed', 1);
    await catchUp(old);
    assert.deepEqual(database.tables.counters, [1, 2, 3, 5]);
  }),
);

for (const repair of ['rebuild', 'seek'] as const)
  test(
    `a projection that passed an event before its filter matched it is incomplete until a ${repair}`,
    withStream(async ({ client }) => {
      const database = new Database();
      const [old, grown] = [client.projection('p', OLD), client.projection('p', NEW)];
      const earlierId = await fill(client, '/placed', 1);
      const missedId = await fill(client, '/refunded', 1);
      const lastId = await fill(client, '/placed', 1);
      const running = database.run(old);
      await old.waitFor(lastId);
      const incomplete = { code: 'POSITION_MISMATCH', message: new RegExp(`passed event ${missedId}`) };
      await assert.rejects(grown.waitFor(lastId), incomplete);
      await running.stop();

      await grown.create();
      const { state, lag, missedEvent } = await grown.info();
      assert.deepEqual([state, lag, missedEvent], ['events-missing', 1, missedId]);
      for (const handle of [old, grown]) await assert.rejects(handle.waitFor(), incomplete);
      await grown.waitFor(earlierId);
      await (repair === 'rebuild' ? grown.rebuild() : grown.seek(lastId));
      database.run(grown);
      await grown.waitFor();
      assert.deepEqual(database.tables.counters, repair === 'rebuild' ? [1, 2, 3] : [1, 3]);
    }),
  );

test(
  'waitFor does not resolve while the stored filter lacks an awaited event, unless another pattern matches it',
  withStream(async ({ client }) => {
    const database = new Database();
    const grown = client.projection('p', NEW);
    const running = database.run(client.projection('p', OLD));
    await grown.waitFor(await fill(client, '/placed', 1));
    await client.projection('p', { glob: '/pl*', growFilter: true }).waitFor();
    const id = await fill(client, '/refunded', 1);
    await assert.rejects(grown.waitFor(id, { timeoutMs: 50 }), { code: 'DEADLINE_EXCEEDED', message: /not yet grown/ });
    await running.stop();
    database.run(grown);
    await grown.waitFor(id);
    assert.deepEqual([database.tables.counters, (await grown.info()).missedEvent], [[1, 2], undefined]);
  }),
);

test(
  'an event is reported as missed if the batch that passes it is running when the filter grows',
  withStream(async ({ client }) => {
    const database = new Database();
    const grown = client.projection('p', NEW);
    const missedId = await fill(client, '/refunded', 1);
    await fill(client, '/placed', 1);
    let hasGrown = false;
    const growing = async (): Promise<void> => {
      await grown.create();
      hasGrown = true;
    };
    start(client.projection('p', OLD), growing, { checkpoint: database });
    await until('the filter has grown', () => hasGrown);
    await assert.rejects(grown.waitFor(), { code: 'POSITION_MISMATCH', message: new RegExp(missedId) });
  }),
);

test(
  'an old instance leaves an event that it has no definition for to a newer instance',
  withStream(async ({ client }) => {
    const database = new Database();
    const errors: (string | undefined)[] = [];
    const oldHandler = (events: Event[], { transaction }: ProjectionContext<Tables>): void => {
      if (events.some(({ namespace }) => namespace !== '/placed'))
        throw new FlotillaError('UNEXPECTED_EVENT', 'unknown', { reason: 'UNKNOWN_DEFINITION' });
      transaction.counters.push(...events.map(ordinalOf));
    };
    // The lease is long, so only the check before each batch can tell the old instance in time that the filter has
    // grown.
    const options = { checkpoint: database, leaseMs: 60_000 };
    const projection = client.projection('p', OLD);
    start(projection, oldHandler, { ...options, onError: (_, { eventId }) => errors.push(eventId) });
    await projection.waitFor(await fill(client, '/placed', 1));
    const standby = database.run(client.projection('p', NEW), { leaseMs: 60_000 });
    await until('the filter has grown', async () => (await projection.info()).glob.length === 2);
    await standby.stop();

    const unknownId = await fill(client, '/refunded', 1);
    await fill(client, '/placed', 1);
    await until('the old instance has given up', () => errors.includes(unknownId));
    assert.deepEqual([database.tables.counters, (await projection.info()).state], [[1], 'failing']);
    const upgraded = database.run(client.projection('p', NEW));
    await projection.waitFor();
    await upgraded.stop();
    await projection.waitFor(await fill(client, '/placed', 1));
    assert.deepEqual(database.tables.counters, [1, 2, 3, 4]);
    assert.equal(errors.filter((id) => id === unknownId).length, 1);
  }),
);

test(
  'a restricted caller cannot grow a filter beyond its namespaces, or skip without the manage permission',
  withStream(async ({ client, connectWith }) => {
    const tenant = await connectWith({ actions: ['read', 'consume'], namespaces: ['/placed'] });
    await client.projection('p', OLD).rebuild();
    const id = await fill(client, '/placed', 1);
    const handle = tenant.projection('p', NEW);
    for (const call of [() => handle.run(ignore), () => handle.skip(id), () => tenant.projection('p', OLD).setFilter()])
      await assert.rejects(call, { code: 'PERMISSION_DENIED' });
  }),
);
