/** Tests that a projection gets the events that it passed before its filter matched them, and no others again. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter } from '../../../src/base/index.ts';
import { callWithRetry } from '../../../src/client/connection/call-with-retry.ts';
import { defineEvents, type Projection } from '../../../src/client/index.ts';
import { PROJECTION } from '../../../src/client/projections/projection-info.ts';
import { formatEventId } from '../../../src/event/index.ts';
import { Projections } from '../../../src/stream/projections/projections.ts';
import { ordinalOf } from '../../support/ids.ts';
import { until } from '../../support/until.ts';
import { setUp } from '../consume/release-fixture.ts';
import { Database, start, type Tables } from './fixture.ts';

const FIRST = defineEvents({ '/orders/{id}/placed': {} });
const SECOND = FIRST.merge(defineEvents({ '/orders/{id}/paid': {} }));
const THIRD = SECOND.merge(defineEvents({ '/orders/{id}/shipped': {} }));

/** Runs an instance until it has caught up, or has failed at `failsAt`. Returns the counters in the database. */
async function run<Out extends { id: string }>(
  projection: Projection<Out>,
  database: Database,
  failsAt = 0,
): Promise<number[]> {
  let hasFailed = false;
  const running = start<Out, Tables>(
    projection,
    (events, { transaction }) => {
      transaction.counters.push(...events.map(ordinalOf));
      hasFailed = transaction.counters.includes(failsAt);
      if (hasFailed) throw new Error('the database is down');
    },
    { checkpoint: database, batchSize: 1, onError: () => undefined },
  );
  await (failsAt === 0 ? projection.waitFor() : until('it fails', () => hasFailed)).finally(() => running.stop());
  return database.tables.counters;
}

test('a new kind is handled once if its writers were deployed first, even across a failure', async (context) => {
  const { client, append, name, warnings } = await setUp(context);
  const [database, backup] = [new Database(), new Database()];
  const [old, next] = [client.typed(FIRST).projection(name), client.typed(SECOND).projection(name)];
  await old.create();
  await append('1/placed', '1/paid', '2/placed', '2/paid', '3/placed');
  await run(old, database);
  await append('2/placed');
  assert.deepEqual(await run(next, database, 4), [1, 3, 5, 2]);
  backup.tables = database.tables;

  const request = {
    stream: '',
    name,
    instance: 'released',
    leaseMs: 1000,
    filter: undefined,
    create: false,
    growFilter: false,
    joinedGeneration: 0,
  };
  const { projection } = await callWithRetry(client['context'], PROJECTION, 'acquireProjection', request);
  assert.equal(projection?.instance, '', 'an instance that cannot replay gets no lease');
  await assert.rejects(
    next.run(() => undefined, { checkpoint: new Database() }),
    { code: 'POSITION_MISMATCH' },
  );

  assert.deepEqual(await run(next, database), [1, 3, 5, 2, 4, 6]);
  assert.match(warnings.join('\n'), /^.*after later events of other entities.*$/);
  await assert.rejects(
    next.run(() => undefined, { checkpoint: backup }),
    { code: 'POSITION_MISMATCH' },
  );
});

test('waitFor waits for the replay of an instance that has just started', async (context) => {
  const { client, append, name } = await setUp(context);
  const database = new Database();
  await client.typed(FIRST).projection(name).create();
  await append('1/paid', '2/placed');
  await run(client.typed(FIRST).projection(name), database);
  assert.deepEqual(await run(client.typed(SECOND).projection(name), database), [2, 1]);
});

for (const cause of ['old history', 'overtaken within their entity'])
  test(`events that are ${cause} are replayed only on request`, async (context) => {
    const { client, append, name, warnings } = await setUp(context);
    const database = new Database();
    const [old, next] = [client.typed(FIRST).projection(name), client.typed(SECOND).projection(name)];
    if (cause !== 'old history') await old.create();
    await append('1/paid', cause === 'old history' ? '2/placed' : '1/placed');
    await run(old, database);
    await assert.rejects(run(next, database), { code: 'POSITION_MISMATCH', message: /replayMissed/ });
    assert.deepEqual([database.tables.counters, warnings.length], [[2], 1]);
    await next.replayMissed();
    assert.deepEqual(await run(next, database), [2, 1]);
  });

test('a replay leaves out dropped events, and those that were handled before a rollback', async (context) => {
  const { client, append, name } = await setUp(context);
  const database = new Database();
  const [old, next, third] = [
    client.typed(FIRST).projection(name),
    client.typed(SECOND).projection(name),
    client.typed(THIRD).projection(name),
  ];
  await append('1/shipped', '1/paid', '1/placed');
  await run(old, database);
  await next.create();
  await next.dropMissed();
  await append('2/paid');
  assert.deepEqual(await run(next, database), [3, 4]);
  await old.setFilter();
  await append('3/paid', '3/placed');
  await run(old, database);
  await next.create();
  await third.create();
  await third.replayMissed();
  assert.deepEqual(await run(third, database), [3, 4, 6, 1, 5]);
});

test('a replay is refused if a seek has made it unknown which events were handled', async (context) => {
  const { client, append, name } = await setUp(context);
  const next = client.typed(SECOND).projection(name);
  await append('1/paid');
  await client
    .typed(FIRST)
    .projection(name)
    .seek((await client.produce({ namespace: '/orders/1/placed' })).id);
  await next.create();
  await assert.rejects(next.replayMissed(), { code: 'POSITION_MISMATCH', message: /rebuild it/ });
});

for (const [place, before] of [
  ['after a gap', []],
  ["after another node's event", ['3/placed']],
] as const)
  for (const isReleased of [false, true])
    test(`a replay starts ${place}${isReleased ? ', from the made-up id that 0.4.0 stored' : ''}`, async (context) => {
      const { cluster, client, append, name } = await setUp(context);
      const database = new Database();
      const [old, next] = [client.typed(FIRST).projection(name), client.typed(SECOND).projection(name)];
      await old.create();
      let previous = '';
      for (const path of ['1/placed', ...before])
        previous = (await client.produce({ namespace: `/orders/${path}` })).id;
      const missed = await client.produce({ namespace: '/orders/1/paid' });
      await append('2/placed');
      const handled = await run(old, database);

      const madeUp = formatEventId({ counter: counter(missed.eventId.counter - 1), actor: actorId(1) });
      const { change } = Projections.prototype;
      const stop = new AbortController();
      const starts: string[] = [];
      const stopAtReplay: typeof change = function (this: Projections, record) {
        if (record.action !== 'begin') return change.call(this, record);
        starts.push(record.checkpoint);
        stop.abort();
        return change.call(this, isReleased ? { ...record, checkpoint: madeUp } : record);
      };
      context.mock.method(Projections.prototype, 'change', stopAtReplay);
      await next.run(() => undefined, { checkpoint: database, signal: stop.signal });
      await cluster.restart(1);
      const reported = [(await next.info()).checkpoint, (await client.projections())[0]?.checkpoint];

      const later = await client.produce({ namespace: '/orders/2/paid' });
      assert.deepEqual(await run(next, database), [...handled, ordinalOf(missed), ordinalOf(later)]);
      assert.deepEqual([...starts, ...reported], [previous, previous, previous]);
    });

test('waitFor finds an event that only the next release selects, whichever id precedes it', async (context) => {
  const { client, append, name } = await setUp(context);
  const database = new Database();
  await append('1/placed');
  for (const order of [1, 2]) {
    const { id } = await client.produce({ namespace: `/orders/${order}/paid` });
    await append(`${order + 1}/placed`);
    await run(client.typed(FIRST).projection(name), database);
    await assert.rejects(client.typed(SECOND).projection(name).waitFor(), {
      message: new RegExp(`passed event ${id}`),
    });
  }
});
