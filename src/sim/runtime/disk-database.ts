import { present, type Random } from '../../base/index.ts';
import type { DatabaseEntry } from '../../storage/index.ts';

/** One atomic batch in the write-ahead log. */
export interface LoggedBatch {
  readonly deleteFrom: number;
  readonly deleteTo: number;
  readonly entries: readonly DatabaseEntry[];
}

/**
 * A model of LevelDB's observed behavior: a write-ahead log of batches, which is flushed to tables on open. As in
 * LevelDB, corruption is detected neither in the log nor in the tables.
 */
export class SimulatedDatabase {
  readonly kind = 'database';
  /** Whether `CURRENT` exists. If creation was interrupted or the file was lost, the database cannot be opened. */
  hasCurrent = false;
  readonly tables = new Map<number, Uint8Array>();
  log: LoggedBatch[] = [];
  private syncedBatches = 0;

  get isEmpty(): boolean {
    return this.tables.size === 0 && this.log.length === 0;
  }

  append(batch: LoggedBatch): void {
    this.log.push(batch);
  }

  sync(): void {
    this.syncedBatches = this.log.length;
  }

  /** Durably replays the write-ahead log into the tables. */
  open(): Map<number, Uint8Array> {
    for (const batch of this.log) applyBatch(batch, this.tables);
    this.log = [];
    this.syncedBatches = 0;
    return new Map(this.tables);
  }

  /** A durable copy. Values and batches are immutable, so it shares them. */
  copy(): SimulatedDatabase {
    const copy = new SimulatedDatabase();
    copy.hasCurrent = this.hasCurrent;
    for (const [index, bytes] of this.tables) copy.tables.set(index, bytes);
    copy.log = [...this.log];
    copy.sync();
    return copy;
  }

  /** Whether both databases would return the same records. */
  equals(other: unknown): boolean {
    if (!(other instanceof SimulatedDatabase) || other.hasCurrent !== this.hasCurrent) return false;
    const mine = this.copy().open();
    const theirs = other.copy().open();
    return mine.size === theirs.size && [...mine].every(([index, bytes]) => theirs.get(index) === bytes);
  }

  /** Simulates a power failure, which loses a suffix of the unsynced batches. A torn batch is dropped whole. */
  loseUnsynced(random: Random): boolean {
    const unsynced = this.log.length - this.syncedBatches;
    const kept = this.syncedBatches + Math.floor(random() * (unsynced + 1));
    const lost = kept < this.log.length;
    this.log.length = kept;
    this.syncedBatches = kept;
    return lost;
  }

  /** Simulates a flipped bit in the write-ahead log, which silently drops the batches in its block. */
  loseBatches(random: Random): void {
    const first = Math.floor(random() * this.log.length);
    this.log.splice(first, 1 + Math.floor(random() * 3));
    this.syncedBatches = this.log.length;
  }

  /** Truncates the write-ahead log. A length of 0 simulates a missing file. */
  cutLog(length: number): void {
    this.log.length = length;
    this.syncedBatches = length;
  }

  /** Simulates a flipped bit in a table, which changes a value without an error. */
  damageTable(random: Random): void {
    const keys = [...this.tables.keys()];
    const key = present(keys[Math.floor(random() * keys.length)], 'table is empty');
    const bytes = Uint8Array.from(present(this.tables.get(key), 'key not found'));
    const at = Math.floor(random() * bytes.byteLength);
    bytes[at] = (bytes[at] ?? 0) ^ (1 << Math.floor(random() * 8));
    this.tables.set(key, bytes);
  }
}

export function applyBatch({ deleteFrom, deleteTo, entries }: LoggedBatch, values: Map<number, Uint8Array>): void {
  for (let index = deleteFrom; index <= deleteTo; index++) values.delete(index);
  for (const { index, bytes } of entries) values.set(index, bytes);
}
