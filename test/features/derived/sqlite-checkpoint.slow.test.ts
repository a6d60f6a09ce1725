import assert from 'node:assert/strict';
import { copyFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync, type DatabaseSyncOptions } from 'node:sqlite';
import { type TestContext, test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { type Event, type Projection, type ProjectionRunOptions, sqliteCheckpoint } from '../../../src/client/index.ts';
import { afterwards, scratchDirectory } from '../../storage/fixture.ts';
import { ordinalOf } from '../../support/ids.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { CommandProcess, ROOT } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { fill, restoredCopy, securedNode, start } from './fixture.ts';

const withStream = await securedNode();
const range = (last: number) => Array.from({ length: last }, (_, at) => at + 1);
const newFile = async (context: TestContext) => join(await scratchDirectory(context), 'model.db');
const onError = (error: unknown) => assert.ifError(error);

/** A read model that lists the ordinals of the handled events. */
function open(context: TestContext, path = ':memory:', options: DatabaseSyncOptions = {}) {
  const db = new DatabaseSync(path, options);
  afterwards(context, async () => db[Symbol.dispose]());
  db.exec('CREATE TABLE IF NOT EXISTS handled (n); CREATE TABLE IF NOT EXISTS notes (text)');
  const checkpoint = sqliteCheckpoint(db, { name: 'p' });
  const column = (sql: string) => db.prepare(sql).all().flatMap(Object.values);
  const insert = (events: Event[]) => {
    for (const event of events) db.prepare('INSERT INTO handled VALUES (?)').run(ordinalOf(event));
  };
  const run = (
    projection: Projection,
    more: ProjectionRunOptions<DatabaseSync> = {},
    handler: (events: Event[]) => unknown = insert,
  ) => {
    const reset = () => db.exec('DELETE FROM handled');
    const running = start(projection, handler, { checkpoint, reset, onError, leaseMs: 2000, ...more });
    afterwards(context, () => running.stop().catch(() => undefined));
    return running;
  };
  return { db, checkpoint, column, insert, run, rows: () => column('SELECT n FROM handled').map(Number) };
}

for (const [what, options] of Object.entries({ objects: {}, arrays: { returnArrays: true, readBigInts: true } }))
  test(
    `a database in memory with rows as ${what} gets each event once, also after a rebuild`,
    withStream(async ({ client, context }) => {
      const model = open(context, ':memory:', options);
      const projection = client.projection('p');
      model.run(projection);
      await projection.waitFor(await fill(client, '/a', 3));
      assert.deepEqual(model.rows(), range(3));
      model.db.exec('UPDATE handled SET n = 0');
      await projection.rebuild();
      await projection.waitFor();
      assert.deepEqual(model.rows(), range(3));
    }),
  );

test(
  "the application's queries never see a failing batch, and its writes are not rolled back with one",
  withStream(async ({ client, context }) => {
    const model = open(context);
    const projection = client.projection('p');
    let failures = 0;
    let notes = 0;
    const seen = new Set<string>();
    const useDatabase = () => {
      seen.add(`${model.db.isTransaction} ${model.rows()}`);
      model.db.exec("INSERT INTO notes VALUES ('x')");
      notes++;
    };
    await fill(client, '/a', 1);
    model.run(projection, { onError: () => failures++ }, (events) => {
      model.insert(events);
      queueMicrotask(useDatabase);
      if (failures < 2) throw new Error('not yet');
    });
    await projection.waitFor();
    assert.deepEqual([...seen], ['false ', 'false 1']);
    assert.deepEqual([notes, model.column('SELECT text FROM notes').length], [3, 3]);
  }),
);

for (const mode of ['delete', 'wal'])
  for (const [holder, sql] of [
    ['the same connection', "BEGIN; INSERT INTO notes VALUES ('x')"],
    ['another connection', "BEGIN EXCLUSIVE; INSERT INTO notes VALUES ('x')"],
    ...(mode === 'delete' ? [['a reader', 'BEGIN; SELECT * FROM notes']] : []),
  ] as const)
    test(
      `in ${mode} mode, a batch waits for a transaction of ${holder} without blocking or joining it`,
      withStream(async ({ client, context }) => {
        const path = await newFile(context);
        // If a batch waited in SQLite, this test would hang for an hour.
        const model = open(context, path, { timeout: 3_600_000 });
        model.db.exec(`PRAGMA journal_mode = ${mode}`);
        const { db } = holder === 'the same connection' ? model : open(context, path);
        const projection = client.projection('p');
        model.run(projection, { leaseMs: 600 });
        await projection.waitFor(await fill(client, '/a', 1));
        db.exec(sql);
        await fill(client, '/a', 1);
        await until('the batch waits', async () => (await projection.info()).batch);
        await assert.rejects(projection.waitFor(undefined, { timeoutMs: 1 }), /waits for an open SQLite transaction/);
        const loading = model.checkpoint.load();
        await turn();
        db.exec('ROLLBACK');
        assert.notEqual(await loading, '');
        await projection.waitFor();
        assert.deepEqual(model.rows(), range(2));
        assert.deepEqual(model.column('SELECT text FROM notes'), []);
        assert.deepEqual(model.column('PRAGMA busy_timeout'), [3_600_000]);
      }),
    );

test(
  'an async handler, and an async or missing reset, are refused before the projection is created',
  withStream(async ({ client, context }) => {
    const model = open(context);
    const projection = client.projection('p');
    const later = async () => undefined;
    await assert.rejects(model.run(projection, {}, later).done, /handler: must not be async/);
    await assert.rejects(model.run(projection, { reset: later }).done, /reset: must not be async/);
    await assert.rejects(model.run(projection, { reset: undefined }).done, /reset: is required with SQLite/);
    assert.deepEqual(await client.projections(), []);
  }),
);

type Model = ReturnType<typeof open>;
const ESCAPES: Record<string, (model: Model, events: Event[]) => unknown> = {
  'returns a promise': (model, events) => turn().then(() => model.insert(events)),
  commits: (model, events) => {
    model.db.exec('COMMIT');
    model.insert(events);
  },
  'rolls back and continues': (model, events) => {
    model.db.exec('ROLLBACK');
    model.insert(events);
  },
  'commits and throws': (model, events) => {
    model.insert(events);
    model.db.exec('COMMIT');
    throw new Error('too late');
  },
};

for (const [mistake, handler] of Object.entries(ESCAPES))
  test(
    `a handler that ${mistake} ends the run, and only a rebuild continues it`,
    withStream(async ({ client, context }) => {
      const model = open(context);
      const projection = client.projection('p');
      await fill(client, '/a', 2);
      const { done } = model.run(projection, { onError: () => undefined }, (events) => handler(model, events));
      await assert.rejects(done, /rebuild/);
      await assert.rejects(model.run(projection).done, { code: 'POSITION_MISMATCH', message: /outside its trans/ });
      await projection.rebuild();
      model.run(projection);
      await projection.waitFor();
      assert.deepEqual(model.rows(), range(2));
    }),
  );

test(
  'two projections cannot share the name of a checkpoint',
  withStream(async ({ client, context }) => {
    const model = open(context);
    model.run(client.projection('p'));
    await client.projection('p').waitFor(await fill(client, '/a', 2));
    const refusal = { code: 'POSITION_MISMATCH', message: /shares its checkpoint name.*rebuild it/ };
    await assert.rejects(model.run(client.projection('q')).done, refusal);
    await assert.rejects(client.projection('q').waitFor(), refusal);
    assert.deepEqual(model.rows(), range(2));
  }),
);

test(
  'a renamed checkpoint is refused until a rebuild, but a new file is built from the start',
  withStream(async ({ client, context }) => {
    const model = open(context);
    const projection = client.projection('p');
    const catchUp = async (target: Model, options: ProjectionRunOptions<DatabaseSync>, handle = projection) => {
      const running = target.run(handle, options);
      await Promise.race([running.done, handle.waitFor()]);
      await running.stop();
      return target.rows();
    };
    await fill(client, '/a', 2);
    await catchUp(model, {});
    const { checkpoint: before } = await projection.info();
    const checkpoint = sqliteCheckpoint(model.db, { name: 'renamed' });
    const refusal = { code: 'INVALID_ARGUMENT', message: /under the name "p"/ };
    // After a reset, the row with the old name would still look valid to a release that is rolled back.
    await assert.rejects(catchUp(model, { checkpoint }), refusal);
    assert.deepEqual([model.rows(), (await projection.info()).checkpoint], [range(2), before]);

    const fresh = open(context);
    const other = { checkpoint: sqliteCheckpoint(fresh.db, { name: 'q' }) };
    assert.deepEqual(await catchUp(fresh, other, client.projection('q')), range(2));
    assert.deepEqual(await catchUp(fresh, {}), range(2));

    await projection.rebuild();
    assert.deepEqual(await catchUp(model, { checkpoint }), range(2));
  }),
);

test(
  'a restored file catches up, and a deleted one is built again without the erased events',
  withStream(async ({ client, context }) => {
    const path = await newFile(context);
    const projection = client.projection('p');
    const appendAndRun = async (namespace: string) => {
      await fill(client, namespace, 1);
      const model = open(context, path);
      const running = model.run(projection);
      await projection.waitFor();
      await running.stop();
      using _ = model.db;
      return model.rows();
    };
    assert.deepEqual(await appendAndRun('/a'), [1]);
    copyFileSync(path, `${path}.backup`);
    assert.deepEqual(await appendAndRun('/ann'), [1, 2]);
    copyFileSync(`${path}.backup`, path);
    assert.deepEqual(await appendAndRun('/a'), [1, 2, 3]);
    await client.erase({ glob: '/ann' });
    rmSync(path);
    assert.deepEqual((await appendAndRun('/a')).slice(0, 2), [1, 3]);
  }),
);

test(
  'a file that is ahead of a restored stream is refused until a rebuild',
  withStream(async (fixture) => {
    const { client, context } = fixture;
    const model = open(context);
    const first = model.run(client.projection('p'));
    await client.projection('p').waitFor(await fill(client, '/a', 2));
    const restored = (await restoredCopy(fixture)).projection('p');
    await client.projection('p').waitFor(await fill(client, '/a', 1));
    await first.stop();
    await assert.rejects(model.run(restored).done, { code: 'POSITION_MISMATCH', message: /restored or recovered/ });
    await restored.rebuild();
    model.run(restored);
    await restored.waitFor();
    assert.deepEqual(model.rows(), range(2));
  }),
);

test(
  'an instance with a separate file is refused, even with a copy, and gets every event under another name',
  withStream(async ({ client, connect, context }) => {
    const path = await newFile(context);
    const active = open(context, path);
    const projection = client.projection('p');
    active.run(projection);
    await projection.waitFor(await fill(client, '/a', 1));
    copyFileSync(path, `${path}.copy`);
    await projection.waitFor(await fill(client, '/a', 1));
    const empty = open(context);
    const refusal = { code: 'ALREADY_EXISTS', message: /another SQLite database.*a different name/ };
    await Promise.all(
      [empty, open(context, `${path}.copy`)].map((model) =>
        assert.rejects(model.run(connect().projection('p')).done, refusal),
      ),
    );
    assert.equal(await empty.checkpoint.load(), '');
    empty.run(client.projection('p-2'));
    await fill(client, '/a', 1);
    await Promise.all([projection.waitFor(), client.projection('p-2').waitFor()]);
    assert.deepEqual([active.rows(), empty.rows()], [range(3), range(3)]);
  }),
);

test(
  'a wait fails if the file of its client lacks the event, before and after run() is refused',
  withStream(async ({ client, connect, context }) => {
    const path = await newFile(context);
    const projection = client.projection('p');
    open(context, path).run(projection);
    await projection.waitFor(await fill(client, '/a', 1));
    copyFileSync(path, `${path}.copy`);
    const id = await fill(client, '/a', 1);
    await projection.waitFor(id);
    const refusal = { code: 'ALREADY_EXISTS' };
    for (const stale of [open(context), open(context, `${path}.copy`)]) {
      const second = connect();
      const { done } = stale.run(second.projection('p'));
      await Promise.all([assert.rejects(second.projection('p').waitFor(id), refusal), assert.rejects(done, refusal)]);
      await assert.rejects(second.projection('p').waitFor(id), refusal);
      await projection.waitFor(id);
      open(context, path).run(second.projection('p'));
      await second.projection('p').waitFor(id);
    }
  }),
);

test(
  'a standby on the same file is not refused while the active instance starts, works or rebuilds, and takes over',
  withStream(async ({ client, connect, context }) => {
    const path = await newFile(context);
    const [first, second] = [open(context, path), open(context, path)];
    const projection = client.projection('p');
    const started = Promise.withResolvers<void>();
    context.after(() => started.resolve());
    const active = first.run(projection, { onActive: () => started.promise });
    await until('the first is active', async () => (await client.projections())[0]?.instance);
    const loads = context.mock.method(second.checkpoint, 'load');
    const standby = second.run(connect().projection('p'));
    const check = () => {
      const count = loads.mock.callCount();
      return Promise.race([standby.done, until('the standby checks', () => loads.mock.callCount() > count)]);
    };
    await assert.rejects(projection.waitFor(undefined, { timeoutMs: 1500, checkpoint: first.checkpoint }));
    started.resolve();
    await fill(client, '/a', 2);
    await check();
    await projection.rebuild();
    await projection.waitFor();
    await active.stop();
    await projection.waitFor(await fill(client, '/a', 1));
    assert.deepEqual(first.rows(), range(3));
    await standby.stop();
  }),
);

/** Inserts the data of each event, and kills itself in the middle of the batch that has the event in argv. */
const KILLED_INSTANCE = `
  import { DatabaseSync } from 'node:sqlite';
  import { FlotillaClient, sqliteCheckpoint } from './src/client/index.ts';
  const [hosts, path, fatal] = process.argv.slice(1);
  const db = new DatabaseSync(path, { timeout: 60000 });
  // A small cache makes SQLite write the unfinished batch to the file.
  db.exec('PRAGMA cache_size = 1');
  const handler = (events) => {
    for (const event of events) {
      db.prepare('INSERT INTO handled VALUES (?)').run(event.text());
      db.exec('INSERT INTO notes VALUES (zeroblob(20000))');
      if (event.text() === fatal) process.kill(process.pid, 'SIGKILL');
    }
  };
  const reset = () => db.exec('DELETE FROM handled');
  const options = { checkpoint: sqliteCheckpoint(db, { name: 'p' }), reset, batchSize: 10, leaseMs: 2000 };
  await new FlotillaClient({ hosts }).projection('p').run(handler, options);`;

test(
  'a process that is killed in a batch leaves whole batches, and its lease refuses neither its file nor a new one',
  withEmbeddedCluster({ nodes: 1 }, async (cluster, context) => {
    await cluster.start();
    const client = cluster.client();
    const projection = client.projection('p');
    await client.append(range(40).map((n) => ({ namespace: '/a', data: String(n) })));
    const path = await newFile(context);
    const model = open(context, path);
    const insertInto = (target: Model) => (events: Event[]) => {
      for (const event of events) target.db.prepare('INSERT INTO handled VALUES (?)').run(event.text());
    };
    for (const [fatal, successor] of [[15, open(context)] as const, [25, model] as const]) {
      const args = ['--input-type=module', '--eval', KILLED_INSTANCE, cluster.node(1).address, path, String(fatal)];
      const { stderr } = await new CommandProcess(process.execPath, args, { cwd: ROOT }).result();
      assert.equal(stderr, '');
      const rows = model.rows();
      assert.ok(rows.length >= fatal - 10 && rows.length < fatal, String(rows));
      const running = successor.run(projection, { leaseMs: 600 }, insertInto(successor));
      await Promise.race([running.done, projection.waitFor()]);
      assert.deepEqual(successor.rows(), range(40));
      await running.stop();
    }
  }),
);

test('sqliteCheckpoint refuses invalid arguments', () => {
  using db = new DatabaseSync(':memory:');
  assert.throws(() => sqliteCheckpoint('model.db' as never, { name: 'p' }), /database: must be a DatabaseSync/);
  assert.throws(() => sqliteCheckpoint(db, { name: '' }), /name: must not be empty/);
  assert.throws(() => sqliteCheckpoint(db, undefined as never), { code: 'INVALID_ARGUMENT' });
  assert.throws(() => sqliteCheckpoint(db, { name: 'p', tabel: 'x' } as never), /tabel/);
});
