import * as v from 'valibot';
import { startDatabase } from '../postgres/database.ts';
import { KINDS, ORDER_DATA, type OrderEvent, type OrderQuery, type OrderStore } from './orders.ts';

const TABLES = `
  CREATE TABLE events (
    position bigserial PRIMARY KEY, stream text, version integer, kind text, at timestamptz DEFAULT now(), data json,
    UNIQUE (stream, version)
  );
  CREATE INDEX ON events (kind, position);
  CREATE TABLE checkpoint AS SELECT 0::bigint AS position`;

const APPEND = `
  INSERT INTO events (stream, version, kind, data)
  SELECT * FROM unnest($1::text[], $2::integer[], $3::text[], $4::json[]) RETURNING position`;

const PAGE_ROWS = 1000;

interface Row {
  readonly position: string;
  readonly data: OrderEvent['data'];
}

export async function startPostgres(bin: string, port: number): Promise<OrderStore> {
  const database = await startDatabase(bin, port, TABLES);
  const { cluster, pool } = database;
  const read = async (query: OrderQuery, { commits = false, validates = false } = {}): Promise<number> => {
    const { kinds = 'any', limit, last } = query;
    // With literals, the planner knows how rare the kinds are.
    const filter = kinds === 'any' ? '' : `AND kind IN ('${kinds.join("', '")}')`;
    const text = `SELECT * FROM events WHERE position > $1 ${filter} ORDER BY position ${last ? 'DESC' : ''} LIMIT $2`;
    for (let total = 0, position = query.startAfter; ;) {
      const { rows } = await pool.query<Row>(text, [position ?? 0, limit ?? last ?? PAGE_ROWS]);
      for (const { data } of rows) total += (validates ? v.parse(ORDER_DATA, data) : data).amount;
      if (rows.length < PAGE_ROWS) return total;
      position = rows.at(-1)?.position;
      if (commits) await pool.query('UPDATE checkpoint SET position = $1', [position]);
    }
  };
  return {
    version: cluster.version,
    async append(events) {
      const { rows } = await pool.query<Row>(APPEND, [
        events.map(({ order }) => `/orders/${order}`),
        events.map(({ version }) => version),
        events.map(({ kind }) => kind),
        events.map(({ data }) => JSON.stringify(data)),
      ]);
      return rows.at(-1)?.position ?? '0';
    },
    optimize: () => pool.query('VACUUM ANALYZE events'),
    read,
    rebuild: (kinds) => read({ kinds }, { commits: true }),
    rebuildTyped: () => read({ kinds: KINDS }, { commits: true, validates: true }),
    cpuTimeUs: () => cluster.cpuTimeUs(),
    [Symbol.asyncDispose]: () => database[Symbol.asyncDispose](),
  };
}
