/** Stores events in a table. Both projections and consumer groups poll it. */
import { randomUUID } from 'node:crypto';
import pg, { type Pool } from 'pg';
import { Shop } from '../aged/shop.ts';
import { times } from '../harness/load.ts';
import { type Accounts, type Address, BATCH_EVENTS, type Deposit, deposit, type Subscriptions } from './backend.ts';
import { Pollers } from './pollers.ts';
import { DEPOSIT_SCHEMA, typedDeposit } from './typed-deposit.ts';

interface Row {
  readonly data: Deposit;
  readonly repeated?: boolean | null;
}

type Query = (name: keyof typeof STATEMENTS, ...values: unknown[]) => Promise<readonly Row[]>;

const CONNECTIONS = 10;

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

const STATEMENTS = {
  fill: 'INSERT INTO events (account, data, version) SELECT *, $3 FROM unnest($1::text[], $2::json[])',
  append: 'INSERT INTO events (account, data, version) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING RETURNING position',
  load: 'SELECT position, account, version, type, at, data FROM events WHERE account = $1 ORDER BY version',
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

export function connect(address: Address, isTyped: boolean): Accounts & Subscriptions {
  const pool = openPool(address);
  const pollers = new Pollers(pool);
  return {
    ...eventTable(pool, isTyped),
    async subscribe(name, handler) {
      await pollers.start(name, handler);
      await pollers.start(`${name}_group`, handler);
    },
    setPolling: (isOn) => pollers.setPolling(isOn),
  };
}

/** Its connections and their prepared statements stay open while other stores are measured. */
export function openPool({ hosts: [primary], credentials }: Address): Pool {
  const connectionString = `postgres://postgres@${primary}/postgres`;
  return new pg.Pool({ connectionString, max: CONNECTIONS, ssl: credentials, idleTimeoutMillis: 0 });
}

export function eventTable(pool: Pool, isTyped: boolean): Accounts {
  const query: Query = async (name, ...values) =>
    (await pool.query<Row>({ name, text: STATEMENTS[name], values })).rows;
  return {
    async createSchema() {
      await pool.query(TABLE);
      if (isTyped) await pool.query(TAG_AND_KEY);
    },
    addHistory: (commands) => addHistory(pool, new Shop(commands), isTyped),
    fill: (accounts, version) => query('fill', accounts, accounts.map(depositText), version),
    settle: () => pool.query('VACUUM ANALYZE events'),
    load: async (account) => (await query('load', account)).reduce((balance, { data }) => balance + data.amount, 0),
    async command(account) {
      for (;;) {
        const version = (await query('load', account)).length;
        if ((await query('append', account, depositText(), version)).length > 0) return;
      }
    },
    ...(isTyped && typedWrites(query)),
  };
}

/** Each order is an account. The table has a column for only one tag, so it indexes less than Flotilla. */
async function addHistory(pool: Pool, shop: Shop, isTyped: boolean): Promise<void> {
  const columns = `account, version, type, data${isTyped ? ', tag, idempotency_key' : ''}`;
  const insert = `INSERT INTO events (${columns}) SELECT ${columns} FROM json_populate_recordset(NULL::events, $1)`;
  const rowAt = (at: number): object => {
    const { kind, idempotencyKey, event } = shop.command(at);
    const { namespace, tags, metadata, data } = event;
    const account = namespace.slice(0, namespace.lastIndexOf('/'));
    const stored = { ...data, metadata, tags };
    return { account, version: at, type: kind, data: stored, tag: tags[0], idempotency_key: idempotencyKey };
  };
  for (let first = 0; first < shop.commands; first += BATCH_EVENTS) {
    const rows = times(Math.min(BATCH_EVENTS, shop.commands - first), (at) => rowAt(first + at));
    await pool.query(insert, [JSON.stringify(rows)]);
  }
}

/** The load finds a repeated command. As in Flotilla, the append fails if another account has used the key. */
function typedWrites(query: Query): Pick<Accounts, 'fill' | 'command'> {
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
