/** Runs the relay of docs/guides/producing.md#the-outbox-pattern against a real PostgreSQL server. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { blocksOf } from '../support/docs.ts';
import { withReadyCluster } from '../support/processes/cluster.ts';
import { ROOT } from '../support/processes/command-process.ts';
import { startPostgres } from '../support/processes/postgres.ts';
import { assertNoWarnings } from '../support/warnings.ts';

test(
  'the outbox relay appends a row once, although its first run fails to delete it',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    await using postgres = await startPostgres();
    const node = cluster.node(1);
    const [sql, relay] = blocksOf('guides/producing.md#the-outbox-pattern', node).map(({ text }) => text);
    postgres.query(`CREATE TABLE orders (id int, status text); ${sql}`);
    const program = `
      import { FlotillaClient } from 'flotilla/client';
      import pg from 'pg';
      ${relay}
      const [pool, client] = [new pg.Pool(), new FlotillaClient({ hosts: '${node.address}' })];
      const failing = { query: (sql) => (sql.startsWith('DELETE') ? Promise.reject('lost') : pool.query(sql)) };
      await relay(failing, client).catch(console.log);
      await relay(pool, client);
      for await (const event of client.read()) console.log(event.namespace, event.value());
      await Promise.all([pool.end(), client.close()]);`;
    const options = { cwd: ROOT, env: { ...process.env, ...postgres.env } };
    const { stdout, stderr } = await promisify(execFile)(
      process.execPath,
      ['--input-type=module', '--eval', program],
      options,
    );
    assertNoWarnings(stderr);
    assert.equal(stdout, "lost\n/orders/7/paid { charge: 'c1' }\n");
    assert.deepEqual(postgres.query('SELECT count(*) FROM outbox'), ['0']);
  }),
);
