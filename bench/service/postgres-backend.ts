/** Stores events in a table and jobs in Graphile Worker. A trigger feeds each consumer group, and projections poll. */
import { setTimeout as sleep } from 'node:timers/promises';
import { Logger, run, runMigrations } from 'graphile-worker';
import pg, { type Pool } from 'pg';
import { type Address, type Backend, type Deposit, deposit } from './backend.js';

const CONNECTIONS = 10;
const WORKER_CONCURRENCY = 4;
const POLL_MS = 50;

/** The unique index serves loads, and rejects the second of two appends that expect the same version. */
const TABLE = `
  CREATE TABLE events (
    position bigserial PRIMARY KEY,
    account text,
    version integer,
    type text DEFAULT 'deposited',
    at timestamptz DEFAULT now(),
    data json,
    UNIQUE (account, version)
  )`;

/** Only projections need this column, so the other loads do not pay for its index. */
const TRANSACTION_IDS = `
  ALTER TABLE events ADD IF NOT EXISTS tx xid8;
  ALTER TABLE events ALTER tx SET DEFAULT pg_current_xact_id();
  CREATE INDEX IF NOT EXISTS by_tx ON events (tx);
  ANALYZE events`;

const subscription = (name: string): string => `
  CREATE TABLE ${name} AS SELECT pg_current_xact_id() AS checkpoint;
  CREATE FUNCTION ${name}() RETURNS trigger LANGUAGE plpgsql
    AS $$ BEGIN PERFORM graphile_worker.add_job('${name}', NEW.data); RETURN NULL; END $$;
  CREATE TRIGGER ${name} AFTER INSERT ON events FOR EACH ROW EXECUTE FUNCTION ${name}()`;

const STATEMENTS = {
  fill: 'INSERT INTO events (account, data, version) SELECT *, $3 FROM unnest($1::text[], $2::json[])',
  append: 'INSERT INTO events (account, data, version) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING RETURNING position',
  load: 'SELECT position, account, version, type, at, data FROM events WHERE account = $1 ORDER BY version',
  enqueue: "SELECT id FROM graphile_worker.add_job('job', $1::json)",
} as const;

const depositText = (): string => JSON.stringify(deposit());

export function connect({ hosts: [primary] }: Address): Backend {
  const pool = new pg.Pool({ connectionString: `postgres://postgres@${primary}/postgres`, max: CONNECTIONS });
  const queue = { pgPool: pool, logger: new Logger(() => () => undefined), noHandleSignals: true };
  const query = async (name: keyof typeof STATEMENTS, ...values: unknown[]) =>
    (await pool.query<{ readonly data: Deposit }>({ name, text: STATEMENTS[name], values })).rows;
  async function work<Payload>(task: string, handler: (payload: Payload) => void): Promise<void> {
    const taskList = { [task]: (payload: unknown) => handler(payload as Payload) };
    await run({ ...queue, concurrency: WORKER_CONCURRENCY, taskList });
  }
  return {
    async createSchema() {
      await pool.query(TABLE);
      await runMigrations(queue);
    },
    fill: (accounts, version) => query('fill', accounts, accounts.map(depositText), version),
    settle: () => pool.query('VACUUM ANALYZE events'),
    load: async (account) => (await query('load', account)).reduce((balance, { data }) => balance + data.amount, 0),
    async command(account) {
      for (;;) {
        const version = (await query('load', account)).length;
        if ((await query('append', account, depositText(), version)).length > 0) return;
      }
    },
    enqueue: (job) => query('enqueue', JSON.stringify(job)),
    startWorker: (handler) => work('job', handler),
    async subscribe(name, handler) {
      await pool.query(TRANSACTION_IDS);
      await pool.query(subscription(name));
      await work(name, handler);
      void project(pool, name, handler);
    },
  };
}

/** Positions can commit out of order, so this follows transaction ids, up to the oldest one that is still open. */
async function project(pool: Pool, name: string, handler: (deposit: Deposit) => void): Promise<never> {
  const next = `
    SELECT tx, data FROM events
    WHERE tx > (SELECT checkpoint FROM ${name}) AND tx < pg_snapshot_xmin(pg_current_snapshot()) ORDER BY tx`;
  const save = `UPDATE ${name} SET checkpoint = $1`;
  for (;;) {
    const { rows } = await pool.query<{ tx: string; data: Deposit }>({ name: `next-${name}`, text: next });
    for (const { data } of rows) handler(data);
    if (rows.length > 0) await pool.query({ name: `save-${name}`, text: save, values: [rows.at(-1)?.tx] });
    await sleep(POLL_MS);
  }
}
