import { readdir } from 'node:fs/promises';
import { ClassicLevel } from 'classic-level';
import { Semaphore } from '../../async/index.ts';
import { FlotillaError, isError, LIMITS, messageOf } from '../../base/index.ts';
import { type DriveCache, openDriveCache } from '../../platform/index.ts';
import {
  type DatabaseEntry,
  type DatabaseOptions,
  type DiskDatabase,
  isLevelFileMissing,
  logSizesIn,
  pooledReads,
  rethrowEnvironmentFailure,
} from '../disk/index.ts';
import { type LiveTable, liveTables } from './manifest.ts';
import { requireLosslessRecovery } from './recovery-check.ts';
import { type Hole, inspect, subtractRange } from './table-check.ts';

type Level = ClassicLevel<Uint8Array, Uint8Array>;

/** Naming the encodings keeps the library from copying the options for each write. */
const SYNCED_PUT = { sync: true, keyEncoding: 'view', valueEncoding: 'view' } as const;

/**
 * LevelDB has one background thread. More concurrent compactions would only block libuv's threads while waiting for it.
 */
const merges = new Semaphore(2);

export function createLevelDatabase(path: string, options: DatabaseOptions): Promise<DiskDatabase> {
  return openLevel(path, options, { createIfMissing: true, errorIfExists: true });
}

/**
 * Opens an existing database and never creates one, although LevelDB treats a directory without `CURRENT` as a new
 * database. See {@link inspect} for the checks.
 */
export async function openLevelDatabase(path: string, options: DatabaseOptions): Promise<DiskDatabase> {
  const tables = await liveTables(path);
  if (options.required !== undefined) await requireLosslessRecovery(path, tables, options.required);
  const { holes, writeBufferBytes } = await inspect(path, tables, options.writeBufferBytes);
  const existing = { createIfMissing: false, errorIfExists: false };
  const database = await openLevel(path, { writeBufferBytes }, existing, holes);
  const small = tables.filter(({ bytes }) => bytes < SMALL_TABLE_BYTES);
  try {
    if (options.mayMerge === true && holes.length === 0 && small.length >= SMALL_TABLES) await database.merge(small);
  } catch (error) {
    await database.close();
    throw error;
  }
  return database;
}

/** Each reopening after a write adds a table. Once there are this many small ones, they are merged. */
const SMALL_TABLES = 8;
const SMALL_TABLE_BYTES = 1024 * 1024;

/** A LevelDB that has been written to has a table or a non-empty write-ahead log. */
export async function levelDatabaseIsEmpty(path: string): Promise<boolean> {
  const files = (await readdir(path).catch(rethrowEnvironmentFailure)) ?? [];
  if (files.some((file) => file.endsWith('.ldb') || file.endsWith('.sst'))) return false;
  return (await logSizesIn(path)).every((bytes) => bytes === 0);
}

class LevelDatabase implements DiskDatabase {
  private readonly path: string;
  private readonly level: Level;
  private readonly driveCache: DriveCache | undefined;
  private holes: readonly Hole[];
  /** The mean value size in the last read. Starts at infinity, so the first read fetches a single value. */
  private meanBytes = Number.POSITIVE_INFINITY;

  constructor(path: string, level: Level, holes: readonly Hole[], driveCache: DriveCache | undefined) {
    this.path = path;
    this.level = level;
    this.holes = holes;
    this.driveCache = driveCache;
  }

  async write(entries: readonly DatabaseEntry[], deleteFrom: number, deleteTo: number): Promise<void> {
    await this.put(entries, deleteFrom, deleteTo);
    if (this.driveCache !== undefined) await this.driveCache.flush();
    if (this.holes.length === 0) return;
    // Newly written keys shadow those in corrupt table blocks.
    if (deleteFrom <= deleteTo) this.holes = subtractRange(this.holes, deleteFrom, deleteTo);
    const first = entries.at(0);
    const last = entries.at(-1);
    if (first !== undefined && last !== undefined) this.holes = subtractRange(this.holes, first.index, last.index);
  }

  private put(entries: readonly DatabaseEntry[], deleteFrom: number, deleteTo: number): Promise<void> {
    const [first] = entries;
    if (first !== undefined && entries.length === 1 && deleteFrom > deleteTo) {
      return this.level.put(keyOf(first.index), first.bytes, SYNCED_PUT);
    }
    const batch = this.level.batch();
    for (let index = deleteFrom; index <= deleteTo; index++) batch.del(keyOf(index));
    for (const { index, bytes } of entries) batch.put(keyOf(index), bytes);
    return batch.write({ sync: true });
  }

  /**
   * Reads by key instead of using an iterator. The binding's iterators retain a copy of their last result until the
   * JavaScript object is garbage collected, and the collector does not see that memory. Readers of a long log would
   * hold a gigabyte.
   */
  async read(from: number, until: number, maxBytes: number): Promise<Uint8Array[]> {
    const hole = this.holes.find((each) => each.to >= from && each.from <= until);
    if (hole !== undefined && hole.from <= from) throw new FlotillaError('DATA_LOSS', hole.what);
    const to = hole === undefined ? until : hole.from - 1;
    const values: Uint8Array[] = [];
    for (let bytes = 0; bytes < maxBytes && from + values.length <= to;) {
      const first = from + values.length;
      const fitting = Math.max(1, Math.ceil((maxBytes - bytes) / this.meanBytes));
      // Later values may be larger, so at most double the count instead of fetching all that seem to fit.
      const wanted = Math.min(fitting, Math.max(FIRST_ENTRIES, values.length), READ_ENTRIES, to - first + 1);
      for (const value of await this.getMany(first, wanted)) {
        if (value === undefined) return values;
        values.push(value);
        bytes += value.byteLength;
      }
      this.meanBytes = Math.max(1, bytes / values.length);
    }
    return values;
  }

  async scan(visit: (entries: readonly DatabaseEntry[]) => void): Promise<void> {
    if (this.holes.length > 0) return this.scanAroundHoles(visit);
    const entries = this.level.iterator({ highWaterMarkBytes: LIMITS.readChunkBytes });
    try {
      for (;;) {
        const chunk = await entries.nextv(CHUNK_ENTRIES);
        if (chunk.length === 0) return;
        visit(chunk.map(([key, bytes]) => ({ index: indexOf(key), bytes })));
      }
    } finally {
      await entries.close();
    }
  }

  /** Reads by key, because an iterator also reads the block after the end of its range. */
  private async scanAroundHoles(visit: (entries: readonly DatabaseEntry[]) => void): Promise<void> {
    // Opening the database converted the write-ahead log into tables.
    const tables = await liveTables(this.path);
    const last = Math.max(...tables.map((table) => table.last));
    for (let at = Math.min(...tables.map((table) => table.first)); at <= last;) {
      const hole = this.holes.find(({ from, to }) => from <= at && at <= to);
      const values =
        hole === undefined
          ? await this.read(at, last, LIMITS.readChunkBytes)
          : Array.from({ length: hole.to - at + 1 }, () => UNREADABLE);
      visit(values.map((bytes, position) => ({ index: at + position, bytes })));
      at = values.length > 0 ? at + values.length : await this.nextFrom(at, last);
    }
  }

  /**
   * Returns the first index in the next batch of keys that has a value or starts a hole, or else the index after that
   * batch.
   */
  private async nextFrom(at: number, last: number): Promise<number> {
    const hole = this.holes.find(({ to }) => to >= at);
    const end = Math.min(at + READ_ENTRIES, last + 1, hole?.from ?? last + 1);
    const values = await this.getMany(at, end - at);
    const found = values.findIndex((value) => value !== undefined);
    return found < 0 ? end : at + found;
  }

  private getMany(first: number, count: number): Promise<(Uint8Array | undefined)[]> {
    const keys = Array.from({ length: count }, (_, at) => keyOf(first + at));
    return pooledReads.run(() => this.level.getMany(keys));
  }

  /**
   * LevelDB flushes its memtable, which holds the whole write-ahead log, to a table before compacting any range.
   * Compacting an empty range therefore only flushes.
   */
  settle(): Promise<void> {
    return this.level.compactRange(NO_KEY, NO_KEY);
  }

  /**
   * LevelDB compacts only tables that overlap, and a Raft log's tables do not. Rewriting the first and last key
   * unchanged creates a table that overlaps all the existing tables. No other write may be in progress.
   */
  async merge(tables: readonly LiveTable[]): Promise<void> {
    const from = keyOf(Math.min(...tables.map(({ first }) => first)));
    const to = keyOf(Math.max(...tables.map(({ last }) => last)));
    const batch = this.level.batch();
    for (const key of [from, to]) {
      const value = await this.level.get(key);
      if (value === undefined) batch.del(key);
      else batch.put(key, value);
    }
    await batch.write({ sync: true });
    await merges.run(() => this.level.compactRange(from, to));
  }

  close(): Promise<void> {
    return this.level.close().finally(() => this.driveCache?.close());
  }
}

async function openLevel(
  path: string,
  { writeBufferBytes }: DatabaseOptions,
  creation: { createIfMissing: boolean; errorIfExists: boolean },
  holes: readonly Hole[] = [],
): Promise<LevelDatabase> {
  let driveCache: DriveCache | undefined;
  try {
    driveCache = await openDriveCache(path);
    const level: Level = new ClassicLevel(path, {
      keyEncoding: 'view',
      valueEncoding: 'view',
      // LevelDB compresses tables on its background thread. The write-ahead log stays uncompressed.
      compression: true,
      cacheSize: BLOCK_CACHE_BYTES,
      writeBufferSize: writeBufferBytes,
      maxFileSize: writeBufferBytes,
      ...creation,
    });
    await level.open();
    return new LevelDatabase(path, level, holes, driveCache);
  } catch (error) {
    await driveCache?.close();
    throw openFailure(path, error);
  }
}

/** Returns LevelDB's underlying error, or DATA_LOSS if a file is missing or corrupt. */
function openFailure(path: string, error: unknown): unknown {
  const cause = isError(error) && error.cause !== undefined ? error.cause : error;
  const code = isError(cause) && 'code' in cause ? cause.code : undefined;
  if (code !== 'LEVEL_CORRUPTION' && !isLevelFileMissing(cause)) return cause;
  return new FlotillaError('DATA_LOSS', `${path} can't be opened: ${messageOf(cause)}`, { cause });
}

/**
 * Caches decompressed blocks, because the next small record is usually in the same 4 KiB block. LevelDB splits the
 * cache into 16 shards, so the block of one large batch does not fit. Hot records are in the node's own cache.
 */
const BLOCK_CACHE_BYTES = 256 * 1024;

/** The maximum number of values per `getMany` call. Their size is estimated from the values read so far. */
const READ_ENTRIES = 256;
/**
 * The maximum number of values in the first `getMany` call of a read, whose size estimate comes only from the previous
 * read.
 */
const FIRST_ENTRIES = 8;

/** The maximum number of entries per iterator call, which matters if values are very small. */
const CHUNK_ENTRIES = 8192;

/** A placeholder for a value in a corrupt block. */
const UNREADABLE = new Uint8Array(0);

/** Sorts after every record key. */
const NO_KEY = new Uint8Array(9).fill(0xff);

/** Keys are big-endian, so that LevelDB sorts them in index order. */
function keyOf(index: number): Uint8Array {
  // Use Node's buffer pool. A small standalone array would be moved off V8's heap when LevelDB accesses it.
  const key = Buffer.allocUnsafe(8);
  key.writeUInt32BE(Math.floor(index / 2 ** 32), 0);
  key.writeUInt32BE(index % 2 ** 32, 4);
  return key;
}

function indexOf(key: Uint8Array): number {
  return key.byteLength === 8 ? Number(new DataView(key.buffer, key.byteOffset, 8).getBigUint64(0)) : Number.NaN;
}
