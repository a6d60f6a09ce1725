import { assert, type Counter, type LogIndex, logIndex, present } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';

/**
 * The memory limit shared by all record caches of a node. Eviction starts with the least recently used cache, so idle
 * Raft groups give up memory to busy Raft groups. Records that are not yet durable have no other copy and are never
 * evicted. `LIMITS.unpersistedBytes` limits them per group.
 */
export class CacheBudget {
  private readonly capacityBytes: number;
  /** Caches that may have evictable records, least recently used first. */
  private readonly caches = new Set<RecordCache>();
  private latest: RecordCache | undefined;
  private size = 0;

  constructor(capacityBytes: number) {
    this.capacityBytes = capacityBytes;
  }

  /** The memory used by all caches. */
  get bytes(): number {
    return this.size;
  }

  used(cache: RecordCache): void {
    if (cache === this.latest) return;
    this.latest = cache;
    this.caches.delete(cache);
    this.caches.add(cache);
  }

  /** Excludes a cache from eviction until it is used again or more of its records become durable. */
  markExhausted(cache: RecordCache): void {
    if (this.latest === cache) this.latest = undefined;
    this.caches.delete(cache);
  }

  /** Makes a cache evictable again after more of its records became durable. */
  markEvictable(cache: RecordCache): void {
    if (!this.caches.has(cache)) this.used(cache);
  }

  /** Records a change of a cache's size. */
  changed(bytes: number): void {
    this.size += bytes;
  }

  /** Evicts records until the total is within the limit or nothing is evictable. */
  enforce(): void {
    if (this.size <= this.capacityBytes) return;
    for (const cache of this.caches) {
      while (this.size > this.capacityBytes) if (!cache.evictOldest()) break;
      const isKept = this.size <= this.capacityBytes;
      // Drop exhausted caches, or every turn would scan hundreds of caches that are waiting for their writes.
      if (!isKept || cache.bytes === 0) this.markExhausted(cache);
      if (isKept) return;
    }
  }
}

/** The memory overhead of a record: its object and numbers, two views and their buffer. */
const RECORD_OBJECT_BYTES = 700;

/** Returns the memory used by a record, including its overhead. */
export function weightOf({ bytes }: Pick<LogRecord, 'bytes'>): number {
  return bytes.byteLength + RECORD_OBJECT_BYTES;
}

/**
 * Caches the newest records of a log, without gaps, for all of its readers. It shares a {@link CacheBudget} with the
 * node's other Raft groups. Records that are not yet durable have no other copy and are never evicted.
 */
export class RecordCache {
  private readonly budget: CacheBudget;
  /** Consecutive records, starting at `firstIndex`. */
  private readonly records = new Map<number, LogRecord>();
  private firstIndex: LogIndex;
  private size = 0;
  /** Records up to this index may be evicted. */
  private durableIndex: LogIndex;

  /** `nextIndex` is the index of the first record that will be appended. */
  constructor(budget: CacheBudget, nextIndex: LogIndex) {
    this.budget = budget;
    this.firstIndex = nextIndex;
    this.durableIndex = logIndex(nextIndex - 1);
    budget.used(this);
  }

  /** The memory used by this cache. */
  get bytes(): number {
    return this.size;
  }

  /** The index of the oldest cached record, or of the next record if the cache is empty. */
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
    for (let at: number = this.lastIndex; at > index; at--) bytes += this.records.get(at)?.bytes.byteLength ?? 0;
    return bytes;
  }

  /** Returns the index of the record that contains this event counter, if it is cached. */
  indexOfCounter(sought: Counter): LogIndex | undefined {
    const index = this.findFirstIndex(({ firstCounter, eventCount }) => sought < firstCounter + eventCount);
    const record = index === undefined ? undefined : this.get(index);
    return record !== undefined && record.firstCounter <= sought ? index : undefined;
  }

  /** Returns the index of the first cached record that satisfies `holds`, which all later ones must satisfy too. */
  findFirstIndex(holds: (record: LogRecord) => boolean): LogIndex | undefined {
    let low: number = this.firstIndex;
    let high: number = this.lastIndex;
    // Most searches are for a recent record, so the probes move back from the end in growing steps.
    for (let step = 1; low <= high; step *= 4) {
      const probe = Math.max(high + 1 - step, Math.floor((low + high) / 2));
      if (holds(present(this.records.get(probe), 'gap in the record cache'))) high = probe - 1;
      else low = probe + 1;
    }
    return low > this.lastIndex ? undefined : logIndex(low);
  }

  append(record: LogRecord): void {
    assert(record.index === this.lastIndex + 1, `record ${record.index} does not follow ${this.lastIndex}`);
    this.records.set(record.index, record);
    this.resize(weightOf(record));
    this.budget.used(this);
  }

  /** Removes all records. `nextIndex` is the index of the next record that will be appended. */
  clear(nextIndex: LogIndex): void {
    this.records.clear();
    this.resize(-this.size);
    this.firstIndex = nextIndex;
  }

  /** Permanently returns this cache's memory to the budget. */
  close(): void {
    this.clear(this.firstIndex);
    this.budget.markExhausted(this);
  }

  truncateAfter(index: LogIndex): void {
    if (index < this.firstIndex) {
      this.clear(logIndex(index + 1));
      return;
    }
    while (this.lastIndex > index) this.remove(this.lastIndex);
  }

  /**
   * Returns the records from `from` to `to` inclusive that fit in `maxBytes`, but at least one. Returns undefined if
   * `from` is not cached.
   */
  slice(from: LogIndex, to: LogIndex, maxBytes: number): LogRecord[] | undefined {
    const first = this.records.get(from);
    if (first === undefined) return undefined;
    this.budget.used(this);
    const records = from > to ? [] : [first];
    for (let index = from + 1, bytes = first.bytes.byteLength; index <= to; index++) {
      const record = this.records.get(index);
      if (record === undefined) break;
      bytes += record.bytes.byteLength;
      if (bytes > maxBytes) break;
      records.push(record);
    }
    return records;
  }

  /** Marks records up to `durableIndex` as evictable, then enforces the budget across all caches. */
  evict(durableIndex: LogIndex): void {
    if (durableIndex > this.durableIndex) this.budget.markEvictable(this);
    this.durableIndex = durableIndex;
    this.budget.enforce();
  }

  /** Evicts the records up to `index`, which must be durable. */
  evictThrough(index: LogIndex): void {
    for (; this.records.size > 0 && this.firstIndex <= index; this.firstIndex++) this.remove(this.firstIndex);
  }

  /** Evicts the oldest record if it is durable. Returns whether it did. */
  evictOldest(): boolean {
    if (this.records.size === 0 || this.firstIndex > this.durableIndex) return false;
    this.evictThrough(this.firstIndex);
    return true;
  }

  private remove(index: LogIndex): void {
    this.resize(-weightOf(present(this.records.get(index), 'gap in the record cache')));
    this.records.delete(index);
  }

  private resize(bytes: number): void {
    this.size += bytes;
    this.budget.changed(bytes);
  }
}
