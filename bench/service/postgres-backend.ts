/** Stores events in a table and jobs in Graphile Worker. A trigger feeds each consumer group, and projections poll. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Logger, run, runMigrations } from 'graphile-worker';
import pg, { type Pool } from 'pg';
import { type Address, type Backend, type Deposit, deposit } from './backend.js';
import { DEPOSIT_SCHEMA, typedDeposit } from './typed-deposit.js';

interface Row {
  readonly data: Deposit;
  readonly repeated?: boolean | null;
}

type Query = (name: keyof typeof STATEMENTS, ...values: unknown[]) => Promise<readonly Row[]>;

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

/** One tag needs only a B-tree, not a GIN index on an array. Imported events have no key. */
const TAG_AND_KEY = `
  ALTER TABLE events ADD tag text, ADD idempotency_key uuid;
  CREATE INDEX ON events (tag);
  CREATE UNIQUE INDEX ON events (idempotency_key) WHERE idempotency_key IS NOT NULL`;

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
  fillWithTags: `
    INSERT INTO events (account, data, tag, version) SELECT *, $4 FROM unnest($1::text[], $2::json[], $3::text[])`,
  loadWithKey: `
    SELECT position, account, version, type, at, data, tag, idempotency_key = $2 AS repeated
    FROM events WHERE account = $1 ORDER BY version`,
  appendWithKey: `
    INSERT INTO events (account, data, tag, version, idempotency_key) VALUES ($1, $2, $3, $4, $5)
    ON CONFLICT (account, version) DO NOTHING RETURNING position`,
} as const;

const depositText = (): string => JSON.stringify(deposit());

export function connect({ hosts: [primary], credentials }: Address, isTyped: boolean): Backend {
  const pool = new pg.Pool({
    connectionString: `postgres://postgres@${primary}/postgres`,
    max: CONNECTIONS,
    ssl: credentials,
  });
  const queue = { pgPool: pool, logger: new Logger(() => () => undefined), noHandleSignals: true };
  const query: Query = async (name, ...values) =>
    (await pool.query<Row>({ name, text: STATEMENTS[name], values })).rows;
  async function work<Payload>(task: string, handler: (payload: Payload) => void): Promise<void> {
    const taskList = { [task]: (payload: unknown) => handler(payload as Payload) };
    await run({ ...queue, concurrency: WORKER_CONCURRENCY, taskList });
  }
  return {
    async createSchema() {
      await pool.query(TABLE);
      if (isTyped) await pool.query(TAG_AND_KEY);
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
    ...(isTyped && typedWrites(query)),
  };
}

/** The load finds a repeated command. As in Flotilla, the append fails if another account has used the key. */
function typedWrites(query: Query): Pick<Backend, 'fill' | 'command'> {
  const validDeposit = () => DEPOSIT_SCHEMA.parse(typedDeposit());
  return {
    fill(accounts, version) {
      const deposits = accounts.map(validDeposit);
      const tags = deposits.map(({ user }) => user);
      return query('fillWithTags', accounts, deposits, tags, version);
    },
    async command(account) {
      const key = randomUUID();
      for (;;) {
        const rows = await query('loadWithKey', account, key);
        const balance = rows.reduce((total, { data }) => total + DEPOSIT_SCHEMA.parse(data).amount, 0);
        if (rows.some(({ repeated }) => repeated)) return balance;
        const data = validDeposit();
        const appended = await query('appendWithKey', account, data, data.user, rows.length, key);
        if (appended.length > 0) return balance + data.amount;
      }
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
