/** Follows docs/guides/from-postgresql.md against a real PostgreSQL server. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { SUPPORTED_VERSIONS } from '../../src/codecs/index.ts';
import { versionActive } from '../cluster/upgrade/releases.ts';
import { blocksOf } from '../support/docs.ts';
import { withReadyCluster } from '../support/processes/cluster.ts';
import { CommandProcess, ROOT } from '../support/processes/command-process.ts';
import { programFolder, startPostgres } from '../support/processes/postgres.ts';
import { until } from '../support/until.ts';

const HISTORY = `
  INSERT INTO events (booking, version, type, data, created_at)
  SELECT 'old' || n % 500, n / 500 + 1, 'noted', jsonb_build_object('text', n::text),
    '2023-01-01Z'::timestamptz + n * interval '1 hour 1 millisecond'
  FROM generate_series(0, 23999) n;
  INSERT INTO events (booking, version, type, data) VALUES
    ('past', 1, 'booked', '{"slot":"7","startsAt":"2023-01-01"}'),
    ('dropped', 1, 'booked', jsonb_build_object('slot', '8', 'startsAt', now() + interval '9 days')),
    ('dropped', 2, 'cancelled', '{}'),
    ('future', 1, 'booked', jsonb_build_object('slot', '9', 'startsAt', now() + interval '9 days'));
  CREATE TABLE stop ()`;

const noteFor = (booking: string): string => `
  INSERT INTO events (booking, version, type, data)
  SELECT ${booking}, coalesce(max(version), 0) + 1, 'noted', '{"text":"live"}' FROM events WHERE booking = ${booking}
  ON CONFLICT DO NOTHING;`;

/** Takes its transaction id, takes its row's id and commits at three unrelated times, and sometimes rolls back. */
const WRITER = `
  DO $$ DECLARE chosen text; BEGIN
    WHILE NOT EXISTS (SELECT FROM stop) LOOP
      chosen := 'live' || floor(random() * 4);
      PERFORM txid_current(), pg_sleep(random() / 20);
      ${noteFor('chosen')}
      PERFORM pg_sleep(random() / 20);
      IF random() < 0.1 THEN ROLLBACK; ELSE COMMIT; END IF;
    END LOOP;
  END $$`;

const ROWS = `SELECT id, '/bookings/' || booking || '/' || type, floor(extract(epoch FROM created_at) * 1000), version,
  data->>'text' FROM events ORDER BY id`;

test(
  'a table that is being written to moves completely and in order, although the importer is killed, and moves back',
  withReadyCluster({ nodes: 1 }, async (cluster, context) => {
    await using postgres = await startPostgres();
    const { env, query } = postgres;
    const node = cluster.node(1);
    await versionActive(node, SUPPORTED_VERSIONS.highest);
    const client = cluster.client();
    // Within the checkout, `flotilla/client` resolves to it.
    const cwd = mkdtempSync(join(ROOT, '.setup', 'from-postgresql-'));
    context.after(() => rmSync(cwd, { recursive: true }));
    const blocks = blocksOf('guides/from-postgresql.md', node);
    for (const { language, file, text } of blocks) if (language === 'js') writeFileSync(join(cwd, file), text);
    const lines = blocks.find(({ file }) => file === 'move.mjs')?.text.split('\n');
    assert.ok(lines !== undefined && lines.length <= 25);
    const [table, rounded = '', misordered = '', wayBack = ''] = blocks.flatMap((each) =>
      each.language === 'sql' ? each.text : [],
    );
    const psql = (...args: string[]) => new CommandProcess(join(programFolder(), 'psql'), ['-XAt', ...args], { env });
    const start = (...args: string[]) => new CommandProcess(process.execPath, args, { cwd, env });
    const outputOf = async (program: CommandProcess): Promise<string> => {
      const { code } = await program.ended;
      assert.deepEqual([code, program.stderr], [0, '']);
      return program.stdout;
    };
    const run = (...args: string[]) => outputOf(start(...args));
    const imported = async (): Promise<number> => (await client.imports())[0]?.count ?? 0;

    query(`${table} ${HISTORY}`);
    const numbers = `WITH events (id, data) AS (VALUES (1, '{"a": [0.10, "x", 7, 9007199254740993]}'::jsonb))`;
    assert.deepEqual(query(`${numbers} ${rounded}`), ['1|9007199254740993']);
    const writers = [1, 2, 3].map(() => psql('-c', WRITER));
    for (const signal of ['SIGKILL', 'SIGTERM', 'SIGKILL', 'SIGKILL'] as const) {
      const before = await imported();
      const importer = start('move.mjs');
      await until('a batch is stored', async () => (await imported()) > before, { state: () => importer.stderr });
      importer.kill(signal);
      await importer.ended;
      context.diagnostic(`${signal} after ${await imported()} events`);
    }
    await Promise.all([run('move.mjs'), run('move.mjs')]);

    // The older transaction writes the second version, and commits after a row with a higher id.
    const slow = psql();
    slow.write("BEGIN; SELECT 'started', txid_current();\n");
    await until('the transaction has an id', () => slow.stdout.includes('started'));
    query(noteFor("'late'"));
    slow.write(`${noteFor("'late'")}\n`);
    await until('its row has an id', () => slow.stdout.includes('INSERT 0 1'));
    query(noteFor("'early'"));
    const overtaking = start('move.mjs');
    const WAITING = "SELECT 1 FROM pg_stat_activity WHERE query LIKE 'SELECT virtualtransaction%'";
    await until('the importer waits or ends', () => overtaking.exit !== undefined || query(WAITING).length > 0);
    slow.write('COMMIT;\n\\q\n');
    await Promise.all([slow, overtaking].map(outputOf));

    query('INSERT INTO stop DEFAULT VALUES');
    await Promise.all(writers.map(outputOf));
    assert.match(await run('move.mjs', '--verify'), /ok: true/);
    assert.deepEqual(query(misordered), []);
    const versions = new Map<string | undefined, number>();
    const events = (await Array.fromAsync(client.read())).map((event) => {
      const { namespace, tags, occurredAt } = event;
      const booking = namespace.split('/')[2];
      versions.set(booking, (versions.get(booking) ?? 0) + 1);
      const { text } = event.json() as { text?: string };
      return [tags.at(-1)?.replace('source:', ''), namespace, Number(occurredAt), versions.get(booking), text].join(
        '|',
      );
    });
    assert.deepEqual(events, (await outputOf(psql('-c', ROWS))).trimEnd().split('\n'));
    const namespacesOf = async (some: AsyncIterable<{ namespace: string }>) =>
      (await Array.fromAsync(some)).map(({ namespace }) => namespace);
    assert.deepEqual(await namespacesOf(client.read({ tags: ['slot:9'] })), ['/bookings/future/booked']);

    await run('cut-over.mjs');
    await run('cut-over.mjs');
    assert.deepEqual(await namespacesOf(client.scheduled()), ['/reminders/future/set']);
    query(wayBack);
    for (const text of ['first', 'second']) {
      await client.produce({ namespace: '/bookings/future/noted', data: { text } });
      await run('back.mjs');
    }
    await until('the group has only the new events', async () => (await client.groups())[0]?.backlog === 2);
    const copiedBack = query("SELECT version, data->>'text' FROM events WHERE flotilla_id IS NOT NULL ORDER BY id");
    assert.deepEqual(copiedBack, ['2|first', '3|second']);
    assert.match(await run('move.mjs'), /imported: 0,.*'copied back': 2/s);
  }),
);
