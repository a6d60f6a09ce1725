import { invalidArgument } from '../../base/index.ts';

interface PostgresResult {
  readonly command: string;
  readonly rows: readonly Readonly<Record<string, unknown>>[];
}

interface PostgresConnection {
  query(sql: string, values?: unknown[]): Promise<PostgresResult>;
  on(event: 'error', listener: (error: Error) => void): unknown;
  off(event: 'error', listener: (error: Error) => void): unknown;
  release(destroy?: boolean): void;
}

/** The part of a `Pool` of the `pg` package that a checkpoint store needs. */
export interface PostgresPool {
  query(sql: string, values?: unknown[]): Promise<PostgresResult>;
  connect(): Promise<PostgresConnection>;
}

/** Runs queries in the transaction of one batch. A query builder can use it in place of the pool. */
export interface PostgresTransaction<Pool extends PostgresPool = PostgresPool> {
  readonly query: Pool['query'];
  /** Returns the connection of this transaction. */
  connect(): Promise<{ readonly query: Pool['query']; release(): void }>;
  /** Does nothing, because the store owns the connection. */
  end(): Promise<void>;
  /** Empty. Kysely requires it of a pool. */
  readonly options: object;
}

/** Savepoints are allowed. */
const TRANSACTION_CONTROL =
  /^\s*(begin|start\s+transaction|commit|end|abort|rollback(?!\s+(work\s+|transaction\s+)?to\b))\b/i;

/** SQLSTATE `idle_in_transaction_session_timeout`. */
const IDLE_TIMEOUT = '25P03';

export function sqlStateOf(error: unknown): unknown {
  return Reflect.get(new Object(error), 'code');
}

/** Resolves only if `work` was committed. */
export async function inPostgresTransaction<Pool extends PostgresPool>(
  pool: Pool,
  idleTimeoutMs: number,
  work: (transaction: PostgresTransaction<Pool>) => Promise<void>,
): Promise<void> {
  const connection = await pool.connect();
  let lost: Error | undefined;
  // A pool does not listen to a connection that is in use, and an unhandled error event ends the process.
  const onError = (error: Error): void => {
    lost ??= error;
  };
  connection.on('error', onError);
  try {
    await connection.query(`BEGIN; SET LOCAL idle_in_transaction_session_timeout = ${idleTimeoutMs}`);
    await lend(connection, work);
    // PostgreSQL answers the commit of a failed transaction with a rollback, and without an error.
    if ((await connection.query('COMMIT')).command !== 'COMMIT')
      throw invalidArgument('transaction: was rolled back after a failed query; rethrow its error, or use a savepoint');
  } catch (error) {
    // Closing the connection rolls back. A ROLLBACK would queue behind a query that hangs.
    connection.release(true);
    if (sqlStateOf(lost ?? error) !== IDLE_TIMEOUT) throw error;
    throw invalidArgument(`transaction: was idle for ${idleTimeoutMs} ms; raise idleTimeoutMs if the handler is slow`);
  }
  connection.off('error', onError);
  connection.release();
}

/** Refuses the queries that would take effect apart from the checkpoint. */
async function lend<Pool extends PostgresPool>(
  connection: PostgresConnection,
  work: (transaction: PostgresTransaction<Pool>) => Promise<void>,
): Promise<void> {
  let isOpen = true;
  const query: PostgresPool['query'] = (...args) => {
    const [statement] = args;
    if (!isOpen) throw invalidArgument('transaction: has ended; await every query before the handler returns');
    if (
      TRANSACTION_CONTROL.test(typeof statement === 'string' ? statement : Reflect.get(new Object(statement), 'text'))
    )
      throw invalidArgument('transaction: a handler cannot begin or end a transaction; use a savepoint');
    return connection.query(...args);
  };
  const shared = { query, release: (): void => undefined };
  try {
    await work({ query, connect: async () => shared, end: async () => undefined, options: {} });
  } finally {
    isOpen = false;
  }
}
