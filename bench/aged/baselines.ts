/** What LevelDB alone and PostgreSQL need for work like that on the aged store. */
import { randomBytes } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { ClassicLevel } from 'classic-level';
import { ownCpuTimeUs } from '../harness/cpu-time.ts';
import { median } from '../harness/figures.ts';
import { times } from '../harness/load.ts';
import { startDatabase } from '../postgres/database.ts';
import type { Shop } from './shop.ts';

const LEVEL_RECORDS = 200_000;
const RECORD_BYTES = 300;
const WRITTEN_AT_ONCE = 1000;
export const SCAN_ROUNDS = 3;

/** The CPU time per record to iterate over a new, uncompressed LevelDB at `path` and to checksum each value. */
export async function levelScanUs(path: string): Promise<number> {
  await using level = new ClassicLevel<string, Buffer>(path, { valueEncoding: 'buffer', compression: false });
  const put = (at: number) => ({ type: 'put', key: String(at).padStart(8), value: randomBytes(RECORD_BYTES) }) as const;
  for (let first = 0; first < LEVEL_RECORDS; first += WRITTEN_AT_ONCE)
    await level.batch(times(WRITTEN_AT_ONCE, (at) => put(first + at)));
  const rounds: number[] = [];
  while (rounds.length < SCAN_ROUNDS) {
    const beforeUs = ownCpuTimeUs();
    const values = level.values({ highWaterMarkBytes: 2 ** 20 });
    for (let page = await values.nextv(4000); page.length > 0; page = await values.nextv(4000))
      for (const value of page) crc32(value);
    await values.close();
    rounds.push(ownCpuTimeUs() - beforeUs);
  }
  return median(rounds) / LEVEL_RECORDS;
}

/** The indexes serve the same queries as Flotilla's: by id, idempotency key, namespace, type, tag and time. */
const TABLE = `
  CREATE TABLE events (
    id bigserial PRIMARY KEY, at timestamptz DEFAULT now(), namespace text COLLATE "C", type text, tags text[],
    metadata jsonb, data jsonb, key uuid UNIQUE
  );
  CREATE INDEX ON events (namespace, id);
  CREATE INDEX ON events (type, id);
  CREATE INDEX ON events USING gin (tags);
  CREATE INDEX ON events USING brin (at)`;

const INSERT = `
  INSERT INTO events (namespace, type, tags, metadata, data, key)
  SELECT namespace, type, tags, metadata, data, key FROM json_populate_recordset(NULL::events, $1)`;

/** The size of a table with the shop's events and of its indexes, without the write-ahead log. */
export async function postgresBytesOf(shop: Shop, bin: string, port: number, signal: AbortSignal): Promise<number> {
  await using database = await startDatabase(bin, port, TABLE);
  const { pool } = database;
  for (let first = 0; first < shop.commands; first += WRITTEN_AT_ONCE) {
    // Otherwise the import would outlast its step, and slow down the next ones.
    signal.throwIfAborted();
    const commands = times(Math.min(WRITTEN_AT_ONCE, shop.commands - first), (at) => shop.command(first + at));
    await pool.query(INSERT, [JSON.stringify(commands.map(({ event, idempotencyKey: key }) => ({ key, ...event })))]);
  }
  await pool.query('VACUUM events');
  const { rows } = await pool.query<{ bytes: string }>("SELECT pg_total_relation_size('events') AS bytes");
  return Number(rows[0]?.bytes);
}
