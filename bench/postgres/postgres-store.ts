import pg, { type Pool } from 'pg';
import { PostgresCluster } from './postgres-cluster.ts';
import { type Deposit, deposit, type Session, type Store } from './store.ts';

/** The maximum number of connections per session. Further calls wait in the session's pool. */
const CONNECTIONS = 16;

/** The unique index serves loads, and rejects the second of two appends that expect the same version. */
const TABLE = `
  CREATE TABLE events (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    aggregate text NOT NULL,
    version integer NOT NULL,
    type text NOT NULL DEFAULT 'deposited',
    appended_at timestamptz NOT NULL DEFAULT now(),
    data json NOT NULL,
    UNIQUE (aggregate, version)
  )`;

const STATEMENTS = {
  append: 'INSERT INTO events (aggregate, version, data) SELECT * FROM unnest($1::text[], $2::integer[], $3::json[])',
  appendAt: 'INSERT INTO events (aggregate, version, data) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING',
  get: 'SELECT * FROM events WHERE id = $1',
  load: 'SELECT * FROM events WHERE aggregate = $1 ORDER BY version',
} as const;

export async function startPostgres(bin: string, port: number): Promise<Store> {
  const cluster = new PostgresCluster(bin, port);
  const pools: Pool[] = [];
  const openPool = (max: number): Pool => {
    const pool = new pg.Pool({ host: '127.0.0.1', port, user: 'postgres', max, idleTimeoutMillis: 0 });
    pools.push(pool);
    return pool;
  };
  // `end()` resolves before the sockets have closed, so they may still report the server's shutdown.
  const closePools = () => Promise.all(pools.splice(0).map((pool) => pool.on('error', () => undefined).end()));
  const remove = async (): Promise<void> => {
    await closePools();
    cluster.remove();
  };
  try {
    cluster.create();
    await openPool(1).query({ text: TABLE });
  } catch (error) {
    await remove();
    throw error;
  }
  return {
    version: cluster.version,
    connect: ({ inFlight, caches }) =>
      sessionOf(openPool(Math.min(inFlight, CONNECTIONS)), caches ? new Map() : undefined),
    async optimize() {
      await openPool(1).query({ text: 'VACUUM ANALYZE events' });
    },
    async bytesPerReplica() {
      const { rows } = await openPool(1).query<{ bytes: string }>({
        text: "SELECT pg_total_relation_size('events') AS bytes",
      });
      return Number(rows[0]?.bytes);
    },
    async restart(whileStopped) {
      await closePools();
      cluster.stop('fast');
      whileStopped?.(cluster.directory);
      const startMs = performance.now();
      cluster.start();
      return performance.now() - startMs;
    },
    [Symbol.asyncDispose]: remove,
  };
}

/** `versions` caches the next version of each aggregate, so that a command only inserts. */
function sessionOf(pool: Pool, versions: Map<string, number> | undefined): Session {
  const run = (name: keyof typeof STATEMENTS, ...values: unknown[]) =>
    pool.query<{ readonly data: Deposit }>({ name, text: STATEMENTS[name], values });
  const appendAt = async (aggregate: string, version: number): Promise<boolean> =>
    (await run('appendAt', aggregate, version, JSON.stringify(deposit()))).rowCount === 1;
  // Every amount is 1, so the balance is also the next version.
  const load = async (aggregate: string): Promise<number> =>
    (await run('load', aggregate)).rows.reduce((balance, { data }) => balance + data.amount, 0);
  return {
    async append(rows) {
      const data = rows.map(() => JSON.stringify(deposit()));
      await run(
        'append',
        rows.map(({ aggregate }) => aggregate),
        rows.map(({ version }) => version),
        data,
      );
    },
    get: async (position) => (await run('get', position + 1)).rows[0]?.data.amount ?? 0,
    load,
    async command(aggregate) {
      let version = versions?.get(aggregate) ?? (await load(aggregate));
      while (!(await appendAt(aggregate, version))) version = await load(aggregate);
      versions?.set(aggregate, version + 1);
    },
    async claim(name) {
      if (!(await appendAt(name, 0))) throw new Error(`${name} was already claimed`);
    },
  };
}
