/** Tests that a projection reports it whenever its read model is missing events. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { backUp, restoreInto } from '../../../src/offline/index.ts';
import { scratchDirectory } from '../../storage/fixture.ts';
import { ordinalOf } from '../../support/ids.ts';
import { until } from '../../support/until.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { Database, fill, retain, securedNode, start } from './fixture.ts';

const withStream = await securedNode();
const ignore = (): void => undefined;
const range = (first: number, last: number): number[] =>
  Array.from({ length: last - first + 1 }, (_, at) => first + at);

test(
  'a complete rebuild fails and keeps the read model if retention removes events before it starts',
  withStream(async ({ client }) => {
    const database = new Database();
    const projection = client.projection('p');
    const first = database.run(projection);
    await projection.waitFor(await fill(client, '/a', 10));
    await first.stop();
    await projection.rebuild({ history: 'complete' });
    assert.equal((await projection.info()).state, 'not-started');
    await fill(client, '/a', 4);
    await retain(client, 10);

    await assert.rejects(database.run(projection).done, { code: 'POSITION_REMOVED' });
    await assert.rejects(projection.run(ignore, { reset: () => assert.fail() }), { code: 'POSITION_REMOVED' });
    await assert.rejects(projection.waitFor(), { code: 'POSITION_REMOVED' });
    assert.deepEqual([database.tables.counters, (await projection.info()).state], [range(1, 10), 'events-missing']);
  }),
);

test(
  'a projection without a checkpoint reports events that retention removed before it read them',
  withStream(async ({ client }) => {
    const projection = client.projection('p', { glob: '/orders' });
    const running = start(projection, ignore);
    await projection.waitFor();
    await running.stop();
    const orderId = await fill(client, '/orders', 3);
    const lastId = await fill(client, '/other', 10);
    await retain(client, 5);

    for (const id of [undefined, orderId, lastId])
      await assert.rejects(projection.waitFor(id), { code: 'POSITION_REMOVED' });
    const { state, lag } = await projection.info();
    assert.deepEqual([state, lag], ['events-missing', 13]);
    await assert.rejects(projection.run(ignore), { code: 'POSITION_REMOVED' });
  }),
);

test(
  'an idle projection notices that its database was restored, even if no new event arrives',
  withStream(async ({ client }) => {
    const database = new Database();
    const projection = client.projection('p');
    database.run(projection, { onError: (error) => assert.ifError(error) });
    await projection.waitFor(await fill(client, '/a', 3));
    const backup = database.tables;
    await projection.waitFor(await fill(client, '/a', 3));
    database.tables = backup;
    await until('the read model has caught up again', () => database.tables.counters.length === 6);
    database.tables = backup;
    await projection.waitFor();
    assert.deepEqual(database.tables.counters, range(1, 6));
  }),
);

test(
  "waitFor waits for the checkpoint in the application's database, if one is given",
  withStream(async ({ client, connect }) => {
    const projection = client.projection('p');
    const first = new Database().run(projection);
    const id = await fill(client, '/a', 50);
    await projection.waitFor(id);
    await first.stop();

    const replaced = new Database();
    await assert.rejects(projection.waitFor(id, { checkpoint: replaced, timeoutMs: 1 }), {
      code: 'DEADLINE_EXCEEDED',
      message: /database is behind/,
    });
    replaced.run(connect().projection('P'), { batchSize: 10 });
    await projection.waitFor(id);
    assert.deepEqual(replaced.tables.counters, range(1, 50));
  }),
);

test(
  'an emptied database restarts at the first retained event only if the first run began there',
  withStream(async ({ client }) => {
    await fill(client, '/a', 5);
    await retain(client, 3);
    await client.setStream({ history: 'partial' });
    const projection = client.projection('p');
    for (const database of [new Database(), new Database()]) {
      const running = database.run(projection);
      await projection.waitFor();
      await running.stop();
      assert.deepEqual(database.tables.counters, [3, 4, 5]);
    }
    await retain(client, 2);
    await assert.rejects(new Database().run(projection).done, { code: 'POSITION_REMOVED' });
    assert.equal((await projection.info()).state, 'events-missing');
  }),
);

test(
  'a restored database resumes if it predates a seek, but needs a seek if it predates a rebuild',
  withStream(async ({ client }) => {
    const database = new Database();
    const projection = client.projection('p');
    const catchUp = async (): Promise<number[]> => {
      const running = database.run(projection);
      await projection.waitFor();
      await running.stop();
      return database.tables.counters;
    };
    const backupId = await fill(client, '/a', 3);
    await catchUp();
    const backup = database.tables;
    await projection.seek(await fill(client, '/a', 1));
    await fill(client, '/a', 1);
    assert.deepEqual(await catchUp(), [1, 2, 3, 5]);
    database.tables = backup;
    assert.deepEqual(await catchUp(), range(1, 5));

    await projection.rebuild();
    await catchUp();
    database.tables = backup;
    const mismatch = { code: 'POSITION_MISMATCH', message: new RegExp(`seek to ${backupId}`) };
    await assert.rejects(database.run(projection).done, mismatch);
    const { state, lag, failure } = await projection.info();
    assert.deepEqual([state, lag], ['mismatched', 5]);
    assert.match(failure?.message ?? '', mismatch.message);
    await assert.rejects(projection.waitFor(), { code: 'POSITION_MISMATCH' });
    await projection.seek(backupId);
    assert.deepEqual(await catchUp(), range(1, 5));
  }),
);

test(
  'an event that is appended after a seek is applied once, although the instance has not noticed the seek yet',
  withStream(async ({ client }) => {
    const database = new Database();
    const projection = client.projection('p');
    database.run(projection, { leaseMs: 60_000 });
    const id = await fill(client, '/a', 3);
    await projection.waitFor(id);
    await projection.seek(id);
    await projection.waitFor(await fill(client, '/a', 1));
    assert.deepEqual(database.tables.counters, range(1, 4));
  }),
);

test(
  'a stopped projection continues after retention has removed only events that its filter skips',
  withStream(async ({ client }) => {
    const database = new Database();
    const projection = client.projection('p', { glob: '/orders' });
    const running = database.run(projection);
    await projection.waitFor(await fill(client, '/orders', 1));
    const passedId = await fill(client, '/other', 100);
    await running.stop();
    assert.equal((await projection.info()).checkpoint, passedId);

    await fill(client, '/other', 100);
    await retain(client, 50);
    await projection.waitFor();
    await fill(client, '/other', 100);
    await fill(client, '/orders', 1);
    await retain(client, 40);
    const { state, lag } = await projection.info();
    assert.deepEqual([state, lag], ['stopped', 1]);
    database.run(projection);
    await projection.waitFor();
    assert.deepEqual(database.tables.counters, [1, 302]);
  }),
);

test(
  "the projection's status shows the progress of a rebuild",
  withStream(async ({ client }) => {
    await fill(client, '/a', 4);
    const projection = client.projection('p', { glob: '/a' });
    await projection.rebuild();
    let proceed = ignore;
    const held = new Promise<void>((resolve) => {
      proceed = resolve;
    });
    const running = start(projection, ([event]) => ordinalOf(event ?? 0) === 4 && held, { batchSize: 1 });
    await until(
      'the last batch is reported',
      async () => (await projection.info()).batch?.firstId.includes('40') === true,
    );
    const { state, lag, rebuild } = await projection.info();
    assert.deepEqual([state, lag, rebuild], ['rebuilding', 1, { done: 3, total: 4 }]);
    proceed();
    await projection.waitFor();
    const after = await projection.info();
    assert.deepEqual([after.state, after.lag, after.rebuild, after.batch], ['running', 0, undefined, undefined]);
    await running.stop();
    assert.equal((await projection.info()).state, 'stopped');
  }),
);

test(
  'a new projection is refused if retention has removed events, unless it accepts a partial history',
  withStream(async ({ client, context }) => {
    const warnings = captureWarnings(context);
    const named = (name: string) => client.projection(name, { glob: '/a' });
    const catchUp = async (name: string): Promise<void> => {
      const running = start(named(name), () => undefined);
      await named(name).waitFor();
      await running.stop();
    };
    await fill(client, '/a', 3);
    await catchUp('in-time');
    await retain(client, 1);
    await named('accepting').rebuild({ history: 'partial' });
    for (const name of ['in-time', 'accepting']) await catchUp(name);
    await assert.rejects(named('too-late').create(), { code: 'POSITION_REMOVED' });
    assert.deepEqual(warnings, []);
  }),
);

for (const place of ['Flotilla', 'the database'])
  test(
    `a checkpoint in ${place} at the last removed event stays valid if a restore brings that event back`,
    withStream(async ({ client, stream, connect, context }) => {
      const database = new Database();
      const options = { checkpoint: place === 'Flotilla' ? undefined : database, reset: ignore };
      await fill(client, '/a', 3);
      await retain(client, 1);
      const projection = client.projection('p', { glob: '/a' });
      await projection.rebuild({ history: 'partial' });
      const fail = (): never => assert.fail('the first batch fails');
      await assert.rejects(projection.run(fail, { onError: fail, ...options }), /the first batch fails/);
      assert.equal(ordinalOf((await client.projection('p').info()).checkpoint ?? 0), 2);

      const directory = await scratchDirectory(context);
      await backUp({ client, stream, directory });
      await restoreInto({ client, backupDirectory: directory, stream: `${stream}-whole`, retention: false });
      const copy = connect({ stream: `${stream}-whole` });
      assert.equal((await copy.stream()).events, 3);
      const handled: number[] = [];
      const running = start(copy.projection('p'), (events) => handled.push(...events.map(ordinalOf)), options);
      await Promise.race([running.done, copy.projection('p').waitFor()]).finally(() => running.stop());
      assert.deepEqual(handled, [3]);
    }),
  );
