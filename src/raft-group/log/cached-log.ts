import { type Counter, FlotillaError, type LogIndex, logIndex, type TimeBound } from '../../base/index.ts';
import {
  follows,
  type LogRecord,
  type LogTail,
  sealRecord,
  tailAfter,
  type UnsealedRecord,
  withOwnMemory,
} from '../../codecs/index.ts';
import type { GroupLog, GroupObserver } from '../ports.ts';
import { type CacheBudget, RecordCache } from './record-cache.ts';

/** A Raft group's view of its log: a cached tail, which may be ahead of the disk, on top of the stored records. */
export class CachedLog {
  /** The position just before the first retained record. Compaction advances it. */
  begin: LogTail;
  tail: LogTail;
  private readonly stored: GroupLog;
  private readonly cache: RecordCache;
  private readonly observer: GroupObserver;
  private isClosed = false;

  constructor(stored: GroupLog, budget: CacheBudget, observer: GroupObserver) {
    this.stored = stored;
    this.observer = observer;
    this.begin = stored.recovered.begin;
    this.tail = stored.recovered.tail;
    this.cache = new RecordCache(budget, logIndex(this.tail.index + 1));
  }

  /** Frees the cache. Later reads fail. */
  close(): void {
    this.isClosed = true;
    this.cache.close();
  }

  /** Returns the size of the records after `index`, which must be cached. */
  bytesAfter(index: LogIndex): number {
    return this.cache.bytesAfter(index);
  }

  /** Builds the next record and appends it. */
  seal(record: UnsealedRecord, fill?: (payload: Buffer, tail: LogTail) => void): LogRecord {
    const { tail } = this;
    const sealed = sealRecord(tail, record, fill === undefined ? undefined : (payload) => fill(payload, tail));
    this.append(sealed);
    return sealed;
  }

  /** Appends a leader's records, truncating any existing records at those indexes. */
  replaceFrom(records: readonly LogRecord[]): void {
    for (const record of withOwnMemory(records)) {
      if (record.index <= this.tail.index) this.truncateBefore(record);
      if (!follows(this.tail, record)) {
        throw new FlotillaError(
          'DATA_LOSS',
          `record ${record.index} of the leader does not continue this node's log: one of the two is corrupt`,
        );
      }
      this.append(record);
    }
  }

  /** Resets to an empty log that starts after a snapshot. */
  replaceWith(tail: LogTail): void {
    this.cache.clear(logIndex(tail.index + 1));
    this.begin = tail;
    this.tail = tail;
    this.observer.replaced?.(tail);
  }

  /** Continues after records that storage has appended directly. */
  skipTo(tail: LogTail): void {
    this.cache.clear(logIndex(tail.index + 1));
    this.tail = tail;
  }

  private append(record: LogRecord): void {
    this.cache.append(record);
    this.tail = tailAfter(record);
    this.observer.appended?.(record);
  }

  /** If the previous record is not cached, derives it from `record`. Storage verifies that link when it writes. */
  private truncateBefore(record: LogRecord): void {
    const before = logIndex(record.index - 1);
    const kept = this.cache.get(before);
    this.cache.truncateAfter(before);
    this.tail =
      kept === undefined
        ? {
            index: before,
            term: record.term,
            checksum: record.previousChecksum,
            nextCounter: record.firstCounter,
            timeMs: record.timeMs,
          }
        : tailAfter(kept);
  }

  /** Returns cached records, or undefined if `from` is not cached. */
  hot(from: LogIndex, to: LogIndex, maxBytes: number): LogRecord[] | undefined {
    return this.cache.slice(from, to, maxBytes);
  }

  /**
   * Reads records from the cache, or else from disk. They must be cached or durable. Cached indexes are never read from
   * disk, which may still hold a previous leader's conflicting records. Throws POSITION_REMOVED if `from` was deleted,
   * and SHUTTING_DOWN if the log is closed.
   */
  read(from: LogIndex, to: LogIndex, maxBytes: number): LogRecord[] | Promise<LogRecord[]> {
    if (this.isClosed) throw new FlotillaError('SHUTTING_DOWN', 'this node is removing its replica of the log');
    if (from <= this.begin.index) {
      throw new FlotillaError(
        'POSITION_REMOVED',
        `record ${from} was deleted; the log begins with record ${this.begin.index + 1}`,
      );
    }
    const hot = this.cache.slice(from, to, maxBytes);
    return hot ?? this.stored.read(from, logIndex(Math.min(to, this.cache.beginIndex - 1)), maxBytes);
  }

  /** Returns the record that contains this event counter, if it is cached. */
  cachedRecordOf(counter: Counter): LogRecord | undefined {
    const index = this.cache.indexOfCounter(counter);
    return index === undefined ? undefined : this.cache.get(index);
  }

  /** Returns the index of the record that contains this event counter, or undefined if there is none. */
  async indexOfCounter(counter: Counter): Promise<LogIndex | undefined> {
    const hot = this.cache.indexOfCounter(counter);
    if (hot !== undefined) return hot;
    const { beginIndex } = this.cache;
    const stored = await this.stored.indexOfCounter(counter);
    return stored !== undefined && stored < beginIndex ? stored : undefined;
  }

  /** Returns the index of the first retained record at or after a time, or undefined if there is none. */
  async indexOfTime(isLate: TimeBound): Promise<LogIndex | undefined> {
    const { beginIndex } = this.cache;
    const hot = this.cache.findFirstIndex(isLate);
    // If the oldest cached record matches, an earlier one on disk may match too.
    const stored = hot === undefined || hot === beginIndex ? await this.stored.indexOfTime(isLate) : undefined;
    const found = stored !== undefined && stored < beginIndex ? stored : hot;
    const first = Math.max(found ?? Number.POSITIVE_INFINITY, this.begin.index + 1);
    return first > this.tail.index ? undefined : logIndex(first);
  }

  evictThrough(index: LogIndex): void {
    this.cache.evictThrough(index);
  }

  evict(durableIndex: LogIndex): void {
    this.cache.evict(durableIndex);
  }
}
