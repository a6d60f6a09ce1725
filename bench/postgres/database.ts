import pg, { type Pool } from 'pg';
import { PostgresCluster } from './postgres-cluster.ts';

export interface Database extends AsyncDisposable {
  readonly cluster: PostgresCluster;
  readonly pool: Pool;
}

/** Starts a cluster with one connection pool, and runs the statements in `schema`. */
export async function startDatabase(bin: string, port: number, schema: string): Promise<Database> {
  const cluster = new PostgresCluster(bin, port);
  const pool = new pg.Pool({ host: '127.0.0.1', port, user: 'postgres', idleTimeoutMillis: 0 });
  const remove = async (): Promise<void> => {
    // `end()` resolves before the sockets have closed, so they may still report the server's shutdown.
    await pool.on('error', () => undefined).end();
    cluster.remove();
  };
  try {
    cluster.create();
    await pool.query(schema);
  } catch (error) {
    await remove();
    throw error;
  }
  return { cluster, pool, [Symbol.asyncDispose]: remove };
}
