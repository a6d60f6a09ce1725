// Keeps each customer's order count and total in PostgreSQL. See README.md.
import { FlotillaClient } from 'flotilla/client';
import pg from 'pg';

/** @import { CheckpointStore, Event, ProjectionContext, ProjectionProgress } from 'flotilla/client' */

const NAME = 'customer-totals';
const leaseMs = Number(process.env.LEASE_MS ?? 10_000);

// If this process freezes inside a transaction, PostgreSQL must release its locks so that a standby can take over.
const pool = new pg.Pool({ idle_in_transaction_session_timeout: leaseMs });
// Without listeners, a lost connection would end the process. Its next query fails anyway.
pool.on('error', () => undefined);
pool.on('connect', (connection) => connection.on('error', () => undefined));

await pool.query(`
  SELECT pg_advisory_xact_lock(hashtext('create customer_totals'));
  CREATE TABLE IF NOT EXISTS checkpoints (name text PRIMARY KEY, checkpoint text NOT NULL);
  CREATE TABLE IF NOT EXISTS customer_totals (customer text PRIMARY KEY, orders bigint, cents bigint)`);
await pool.query("INSERT INTO checkpoints VALUES ($1, '') ON CONFLICT DO NOTHING", [NAME]);

/** @type {CheckpointStore<pg.PoolClient>} */
const checkpoint = {
  async load() {
    const { rows } = await pool.query('SELECT checkpoint FROM checkpoints WHERE name = $1', [NAME]);
    return rows[0]?.checkpoint;
  },
  async transaction(work) {
    const connection = await pool.connect();
    try {
      await connection.query('BEGIN');
      await work(connection);
      await connection.query('COMMIT');
      connection.release();
    } catch (error) {
      // Closing the connection rolls back.
      connection.release(true);
      throw error;
    }
  },
  async compareAndSet(transaction, expected, next) {
    const sql = 'UPDATE checkpoints SET checkpoint = $3 WHERE name = $1 AND checkpoint = $2';
    return (await transaction.query(sql, [NAME, expected, next])).rowCount === 1;
  },
};

/**
 * @param {Event[]} events
 * @param {ProjectionContext<pg.PoolClient>} context
 */
async function addOrders(events, { transaction }) {
  const orders = events.map((event) => /** @type {{ customer: string, cents: number }} */ (event.json()));
  await transaction.query(
    `INSERT INTO customer_totals AS totals
     SELECT customer, count(*), sum(cents) FROM unnest($1::text[], $2::bigint[]) AS batch (customer, cents) GROUP BY 1
     ON CONFLICT (customer)
     DO UPDATE SET orders = totals.orders + excluded.orders, cents = totals.cents + excluded.cents`,
    [orders.map(({ customer }) => customer), orders.map(({ cents }) => cents)],
  );
}

const stop = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => stop.abort());

const client = new FlotillaClient({ hosts: process.env.FLOTILLA_HOSTS ?? 'localhost:3000' });
const totals = client.projection(NAME, { glob: '/orders/*' });
try {
  if (process.argv.includes('--rebuild')) {
    await totals.rebuild();
    /** @param {ProjectionProgress} progress */
    const onProgress = ({ position, end }) => console.log(`${position} of ${end}`);
    await totals.waitFor(undefined, { onProgress, signal: stop.signal });
  } else {
    await totals.run(addOrders, {
      checkpoint,
      reset: ({ transaction }) => transaction.query('DELETE FROM customer_totals'),
      leaseMs,
      onActive: (isActive) => console.log(isActive ? 'active' : 'inactive'),
      signal: stop.signal,
    });
  }
} finally {
  await client.close();
  await pool.end();
}
