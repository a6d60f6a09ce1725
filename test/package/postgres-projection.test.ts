/** Runs the checkpoint store, its guide and cluster-examples/projection against a real PostgreSQL server. */
import assert from 'node:assert/strict';
import { copyFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { type FlotillaClient, type PostgresTransaction, postgresCheckpoint } from '../../src/client/index.ts';
import { blocksOf, codeOf } from '../support/docs.ts';
import { withEmbeddedCluster, withReadyCluster } from '../support/processes/cluster.ts';
import { CommandProcess } from '../support/processes/command-process.ts';
import { startPostgres } from '../support/processes/postgres.ts';
import { scaled } from '../support/scale.ts';
import { until } from '../support/until.ts';
import { assertNoWarnings } from '../support/warnings.ts';
import { packedPackage, ROOT } from './packed-package.ts';

const { folder } = await packedPackage();
symlinkSync(join(ROOT, 'node_modules/pg'), join(folder, 'node_modules/pg'));
copyFileSync(join(ROOT, 'cluster-examples/projection/totals.mjs'), join(folder, 'totals.mjs'));

const postgres = await startPostgres();
after(() => postgres[Symbol.asyncDispose]());

const FAULTS = scaled(20, 200);
const TOTALS = 'SELECT * FROM customer_totals ORDER BY customer';
/** Lengthens transactions, so that most faults interrupt one. */
const SLOW_WRITES = `
  CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.01); RETURN NULL; END';
  CREATE TRIGGER slow AFTER INSERT ON customer_totals EXECUTE FUNCTION slow()`;

/** Appends orders until the signal is aborted, and returns the expected rows. */
async function placeOrders(client: FlotillaClient, signal: AbortSignal): Promise<string[]> {
  const sums = Array.from({ length: 10 }, () => 0);
  let rounds = 0;
  for (; !signal.aborted; rounds++) {
    const orders = sums.map((sum, at) => {
      const cents = 1 + ((rounds * 7919 + at) % 10_007);
      sums[at] = sum + cents;
      return { namespace: `/orders/${rounds}`, data: { customer: `c${at}`, cents } };
    });
    await Promise.all([client.append([...orders, { namespace: '/other' }]), sleep(10)]);
  }
  return sums.map((sum, at) => `c${at}|${rounds}|${sum}`);
}

test(
  `the totals are exact after the active instance is killed or paused ${FAULTS} times under load`,
  withReadyCluster({ nodes: 1 }, async (cluster, context) => {
    const client = cluster.client({ timeoutMs: 60_000 });
    const projection = client.projection('customer-totals');
    const env = { FLOTILLA_HOSTS: cluster.node(1).address, LEASE_MS: '500', ...postgres.env };
    const start = (...args: string[]): CommandProcess => {
      const started = new CommandProcess(process.execPath, ['totals.mjs', ...args], { cwd: folder, env });
      context.after(() => started.kill('SIGKILL'));
      return started;
    };
    const instances = [start(), start(), start()];
    await projection.waitFor();
    postgres.query(SLOW_WRITES);

    const stop = new AbortController();
    context.after(() => stop.abort());
    const load = placeOrders(client, stop.signal);
    load.catch(() => undefined);
    for (let fault = 0; fault < FAULTS; fault++) {
      const active = await until('an instance is active', async () => {
        const { instance } = await projection.info();
        return instances.find(({ pid }) => String(pid) === instance?.split('-').at(-2));
      });
      active.kill(fault % 2 === 0 ? 'SIGKILL' : 'SIGSTOP');
      if (fault % 2 === 0) instances[instances.indexOf(active)] = start();
      // Only a successor can handle an order that is placed after the fault.
      const { id } = await client.produce({ namespace: '/orders/x', data: { customer: 'x', cents: 1 } });
      await projection.waitFor(id);
      active.kill('SIGCONT');
    }
    stop.abort();
    const expected = [...(await load), `x|${FAULTS}|${FAULTS}`];
    await projection.waitFor();
    assert.deepEqual(postgres.query(TOTALS), expected);

    postgres.query('UPDATE customer_totals SET cents = 0');
    const { code, stdout, stderr } = await start('--rebuild').result();
    assert.equal(code, 0, stderr);
    assertNoWarnings(stderr);
    // The database ends the transaction of a frozen instance.
    for (const instance of instances) assertNoWarnings(instance.stderr, ['FLOTILLA_PROJECTION_FAILED']);
    assert.match(stdout, /\b([1-9]\d*) of \1\n$/);
    assert.deepEqual(postgres.query(TOTALS), expected);
    context.diagnostic(`${postgres.query('SELECT sum(orders) FROM customer_totals')} orders`);
  }),
);

function poolOf(context: TestContext, user = 'postgres'): pg.Pool {
  const pool = new pg.Pool({ host: postgres.env['PGHOST'], port: 5432, database: 'postgres', user });
  context.after(() => pool.end());
  return pool;
}

async function replace(store: ReturnType<typeof postgresCheckpoint>, expected: string, next: string): Promise<boolean> {
  let isSet = false;
  await store.transaction(async (transaction) => {
    isSet = await store.compareAndSet(transaction, expected, next);
  });
  return isSet;
}

test('stores that start at once create their table, and one of them sets each checkpoint', async (context) => {
  const pool = poolOf(context);
  const stores = [...'aaaabbbb'].map((name) => postgresCheckpoint(pool, { name, table: 'public.raced' }));
  assert.equal((await Promise.all(stores.map((store) => store.load()))).join(''), '');
  for (const expected of ['', '+']) {
    const results = await Promise.all(stores.map((store) => replace(store, expected, `${expected}+`)));
    assert.equal(results.filter(Boolean).length, 2);
  }
  assert.deepEqual(postgres.query('SELECT * FROM raced ORDER BY name'), ['a|++', 'b|++']);
});

test('a role that cannot create tables uses an existing one, and a denied read is not empty', async (context) => {
  postgres.query(`
    CREATE ROLE app LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC;
    CREATE TABLE own (name text PRIMARY KEY, checkpoint text NOT NULL)`);
  const store = postgresCheckpoint(poolOf(context, 'app'), { name: 'a', table: 'own' });
  await assert.rejects(async () => await store.load(), { code: '42501' });
  postgres.query('GRANT SELECT, INSERT, UPDATE ON own TO app');
  assert.deepEqual([await replace(store, '', '1'), await store.load()], [true, '1']);
});

test('a batch either commits whole or rejects', async (context) => {
  const pool = poolOf(context);
  const options = { name: 'a', table: 'guarded', idleTimeoutMs: 600_000 };
  const store = postgresCheckpoint(pool, options);
  const batch = (work: (transaction: PostgresTransaction) => Promise<unknown>): Promise<unknown> =>
    store.transaction(async (transaction) => {
      await store.compareAndSet(transaction, '', '1');
      await work(transaction);
    });
  const swallow = ({ query }: PostgresTransaction) => query('SELECT 1 / 0').catch(() => undefined);
  await assert.rejects(batch(swallow), /rolled back after a failed query/);
  for (const sql of ['begin', ' COMMIT', 'ROLLBACK'])
    await assert.rejects(
      batch(({ query }) => query(sql)),
      /use a savepoint/,
    );
  await assert.rejects(
    batch(({ query }) => query('SELECT pg_terminate_backend(pg_backend_pid())')),
    { code: '57P01' },
  );
  const isIdle = () => postgres.query("SELECT 1 FROM pg_stat_activity WHERE state = 'idle in transaction'").length > 0;
  const impatient = postgresCheckpoint(pool, { ...options, idleTimeoutMs: 20 });
  const stall = async (): Promise<void> => {
    await until('PostgreSQL ends the transaction', () => !isIdle());
    // A round trip lets this process read the server's last message.
    await pool.query('SELECT 1');
  };
  await assert.rejects(impatient.transaction(stall), /raise idleTimeoutMs/);
  assert.equal(await store.load(), '');

  let kept: PostgresTransaction | undefined;
  await batch(async (transaction) => {
    kept = transaction;
    await transaction.query('SAVEPOINT attempt');
    await swallow(transaction);
    await transaction.query('ROLLBACK TO attempt');
  });
  assert.throws(() => kept?.query('DELETE FROM guarded'), /has ended/);
  assert.equal(await store.load(), '1');
});

test('the store refuses a single connection and doubtful options', async (context) => {
  const pool = poolOf(context);
  const connection = await pool.connect();
  connection.release();
  for (const other of [undefined, {}, connection])
    assert.throws(() => postgresCheckpoint(other as never, { name: 'a' }), /pool: must be a Pool/);
  for (const bad of [{ name: undefined }, { table: 'a b' }, { table: '' }, { schema: 'app' }, { idleTimeoutMs: 0 }])
    assert.throws(() => postgresCheckpoint(pool, { name: 'a', ...bad } as never), { code: 'INVALID_ARGUMENT' });
});

test(
  "the manual's read models are exact, and a new one is complete when it replaces the old one",
  withEmbeddedCluster({ nodes: 1 }, async (cluster, context) => {
    const [guide, node, client] = [
      'guides/projections.md#read-models-in-postgresql',
      cluster.node(1),
      cluster.client(),
    ];
    const runSql = (page: string, words: string): unknown =>
      postgres.query(blocksOf(page, node).find(({ text }) => text.includes(words))?.text ?? 'missing');
    const programs: CommandProcess[] = [];
    const start = async (page: string, words: string, prelude = ''): Promise<CommandProcess> => {
      const program = `
        import { defineEvents, FlotillaClient } from 'flotilla/client';
        import { z } from 'zod';
        const client = new FlotillaClient({ hosts: '${node.address}' });
        ${prelude} ${await codeOf(page, words, node)}`;
      const args = ['--input-type=module', '--eval', program];
      const started = new CommandProcess(process.execPath, args, { cwd: ROOT, env: postgres.env });
      programs.push(started);
      context.after(() => started.kill('SIGKILL'));
      return started;
    };
    let count = 0;
    const place = (length: number) =>
      client.append(Array.from({ length }, () => ({ namespace: `/orders/${++count}`, data: { cents: 3 } })));
    const rowsOf = async (projection: string, sql: string): Promise<string[]> => {
      await client.projection(projection).waitFor();
      return postgres.query(sql);
    };
    for (let batch = 0; batch < 10; batch++) await place(500);

    await start(guide, "projection('totals',");
    const next = await start(guide, 'totals-v2');
    await until('the new release is ready', async () => {
      await place(1);
      assert.deepEqual(await rowsOf('totals', 'TABLE totals'), [`${count}`]);
      return next.stdout.includes('ready');
    });
    assert.deepEqual(postgres.query('SELECT orders >= 5000 FROM totals_v2'), ['t']);
    await client.projection('totals').delete();
    runSql(guide, 'DROP TABLE');
    await place(1);
    assert.deepEqual(await rowsOf('totals-v2', 'TABLE totals_v2'), [`${count}|${count * 3}`]);

    runSql(guide, 'CREATE TABLE orders');
    await start(guide, 'Kysely');
    assert.deepEqual(await rowsOf('orders', 'SELECT count(*), sum(cents) FROM orders'), [`${count}|${count * 3}`]);

    runSql('guides/projections.md', 'CREATE TABLE counts');
    const db = `import { Kysely, PostgresDialect } from 'kysely'; import { Pool } from 'pg';
      const db = new Kysely({ dialect: new PostgresDialect({ pool: new Pool() }) });`;
    await start('guides/projections.md', 'defineCheckpointStore', db);
    assert.deepEqual(await rowsOf('counts', 'SELECT orders FROM counts'), [`${count}`]);
    for (const { stderr } of programs) assertNoWarnings(stderr);
  }),
);
