import { assert, type Counter, type LogIndex, logIndex, present } from '../../base/index.js';
import type { LogRecord } from '../../wire/index.js';

/**
 * The bound in bytes that all hot tails of a node share. Where it is exceeded, the tail that was neither written nor
 * read for the longest time gives first: a group in which nothing happens gives way to those that are busy. What is not
 * yet durable stays whatever the bound says, because it stands nowhere else; LIMITS.unpersistedBytes bounds that, for
 * each group.
 */
export class CacheBudget {
  private readonly capacityBytes: number;
  /** Those that may have something to give, the least recently used first. */
  private readonly caches = new Set<RecordCache>();
  private latest: RecordCache | undefined;
  private size = 0;

  constructor(capacityBytes: number) {
    this.capacityBytes = capacityBytes;
  }

  /** What all tails weigh. */
  get bytes(): number {
    return this.size;
  }

  used(cache: RecordCache): void {
    if (cache === this.latest) return;
    this.latest = cache;
    this.caches.delete(cache);
    this.caches.add(cache);
  }

  /** A tail has nothing to give until it is used again, or more of it is durable. */
  left(cache: RecordCache): void {
    if (this.latest === cache) this.latest = undefined;
    this.caches.delete(cache);
  }

  /** More of a tail is durable. */
  mayGive(cache: RecordCache): void {
    if (!this.caches.has(cache)) this.used(cache);
  }

  /** A tail has grown, or shrunk by itself. */
  changed(bytes: number): void {
    this.size += bytes;
  }

  /** Lets caches give up what is above the bound, as far as they can. */
  enforce(): void {
    if (this.size <= this.capacityBytes) return;
    for (const cache of this.caches) {
      while (this.size > this.capacityBytes) {
        const freed = cache.evictOldest();
        if (freed === 0) break;
        this.size -= freed;
      }
      const isKept = this.size <= this.capacityBytes;
      // Or each turn of each group would ask hundreds of tails that wait for their writes.
      if (!isKept || cache.bytes === 0) this.left(cache);
      if (isKept) return;
    }
  }
}

/** What a record takes in memory beside its bytes: its object and numbers, two views and their buffer. */
const RECORD_OBJECT_BYTES = 700;

/** What a record with so many bytes takes in memory. */
export function weightOf({ bytes }: Pick<LogRecord, 'bytes'>): number {
  return bytes.byteLength + RECORD_OBJECT_BYTES;
}

/**
 * The hot tail of a log: the newest records without a gap, shared by all its readers, within a bound that all of a
 * node's groups share. What is not yet durable stays whatever the bound says, because it stands nowhere else.
 */
export class RecordCache {
  private readonly budget: CacheBudget;
  /** By index, from `firstIndex` on. */
  private readonly records = new Map<LogIndex, LogRecord>();
  private firstIndex: LogIndex;
  private size = 0;
  /** Up to here a record may go. */
  private durableIndex: LogIndex;

  /** `nextIndex` is that of the first record that will be appended. */
  constructor(budget: CacheBudget, nextIndex: LogIndex) {
    this.budget = budget;
    this.firstIndex = nextIndex;
    this.durableIndex = logIndex(nextIndex - 1);
    budget.used(this);
  }

  /** What it takes in memory. */
  get bytes(): number {
    return this.size;
  }

  /** Index of the oldest record here, or of the next one that will be appended. */
  get beginIndex(): LogIndex {
    return this.firstIndex;
  }

  get lastIndex(): LogIndex {
    return logIndex(this.firstIndex + this.records.size - 1);
  }

  get(index: LogIndex): LogRecord | undefined {
    return this.records.get(index);
  }

  bytesAfter(index: LogIndex): number {
    let bytes = 0;
    for (let at = this.lastIndex; at > index; at = logIndex(at - 1)) bytes += this.get(at)?.bytes.byteLength ?? 0;
    return bytes;
  }

  /** Index of the record that holds the event with this counter, where that is in memory. */
  indexOfCounter(sought: Counter): LogIndex | undefined {
    const index = this.firstThat(({ firstCounter, eventCount }) => sought < firstCounter + eventCount);
    const record = index === undefined ? undefined : this.get(index);
    return record !== undefined && record.firstCounter <= sought ? index : undefined;
  }

  /** Index of the first record here for which something holds; it holds of all behind that, too. */
  firstThat(holds: (record: LogRecord) => boolean): LogIndex | undefined {
    let low: number = this.firstIndex;
    let high: number = this.lastIndex;
    while (low <= high) {
      const middle = Math.floor((low + high) / 2);
      if (holds(present(this.get(logIndex(middle)), 'gap in the record cache'))) high = middle - 1;
      else low = middle + 1;
    }
    return low > this.lastIndex ? undefined : logIndex(low);
  }

  append(record: LogRecord): void {
    assert(record.index === this.lastIndex + 1, `record ${record.index} does not follow ${this.lastIndex}`);
    this.records.set(record.index, record);
    this.resize(weightOf(record));
    this.budget.used(this);
  }

  /** Forgets everything; `nextIndex` is that of the first record that will be appended. */
  clear(nextIndex: LogIndex): void {
    this.records.clear();
    this.resize(-this.size);
    this.firstIndex = nextIndex;
  }

  /** Gives its share of the bound free, for good. */
  close(): void {
    this.clear(this.firstIndex);
    this.budget.left(this);
  }

  truncateAfter(index: LogIndex): void {
    if (index < this.firstIndex) {
      this.clear(logIndex(index + 1));
      return;
    }
    for (
      let last = this.get(this.lastIndex);
      last !== undefined && last.index > index;
      last = this.get(this.lastIndex)
    ) {
      this.records.delete(last.index);
      this.resize(-weightOf(last));
    }
  }

  /**
   * Records from `from` to `to` (both included), as many as fit into `maxBytes`,
   * at least one; undefined where `from` is not here.
   */
  slice(from: LogIndex, to: LogIndex, maxBytes: number): LogRecord[] | undefined {
    if (from < this.firstIndex || from > this.lastIndex) return undefined;
    this.budget.used(this);
    const records: LogRecord[] = [];
    let bytes = 0;
    for (let index = from; index <= to; index = logIndex(index + 1)) {
      const record = this.get(index);
      if (record === undefined) break;
      bytes += record.bytes.byteLength;
      if (records.length > 0 && bytes > maxBytes) break;
      records.push(record);
    }
    return records;
  }

  /** The records up to this one are durable: here, and in the other groups, the oldest go until the bound is kept. */
  evict(durableIndex: LogIndex): void {
    if (durableIndex > this.durableIndex) this.budget.mayGive(this);
    this.durableIndex = durableIndex;
    this.budget.enforce();
  }

  /** Lets go of the oldest record that it need not keep, and returns what that weighed; 0 where there is none. */
  evictOldest(): number {
    const oldest = this.get(this.firstIndex);
    if (oldest === undefined || oldest.index > this.durableIndex) return 0;
    this.records.delete(oldest.index);
    this.firstIndex = logIndex(this.firstIndex + 1);
    this.size -= weightOf(oldest);
    return weightOf(oldest);
  }

  private resize(bytes: number): void {
    this.size += bytes;
    this.budget.changed(bytes);
  }
}
