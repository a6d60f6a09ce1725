import { assert, ByteSink, ByteSource, firstWhere, type Work } from '../../base/index.js';
import { follows, type LogRecord, type LogTail, plainSizeOf, tailAfter } from '../../wire/index.js';
import { compareKeyAt, keyAt, keyEnd, sortEntries } from './entries.js';
import {
  type IndexPart,
  type KeyCursor,
  type KeySummary,
  type Posting,
  type PostingVisitor,
  readPosting,
  type Span,
  writePosting,
} from './posting.js';
import { type CopyTarget, KeyEntry, RecordKeys } from './record-keys.js';
import type { RunWriter } from './run-writer.js';
import { scheduleKeysOf } from './schedule-keys.js';
import { snapshotEntry } from './snapshot-keys.js';

/** The memory per entry for its offset and the sort arrays. */
const ENTRY_OVERHEAD_BYTES = 48;
/** Each sorted group of entries is at least this many times as long as the next. */
const GROUP_RATIO = 4;
const POSTINGS_AT_ONCE = 1024;

/** The newest part of an index. A record is covered once `tail` has reached it. Entries are sorted on demand. */
export class MemoryTable implements IndexPart, KeyCursor {
  readonly after: number;
  tail: LogTail;
  readonly copies: CopyTarget;
  /** The size of the records that the table covers. */
  logBytes = 0;
  /** One entry per posting, in log order. */
  private readonly entries = new ByteSink();
  private readonly offsets: number[] = [];
  /** Consecutive groups of entries, oldest first, each sorted by key and log index. */
  private readonly groups: Uint32Array[] = [];
  private sortedCount = 0;
  /** The entries as of the last sort. */
  private bytes = Buffer.alloc(0);

  /** Starts a table that continues `previous`. */
  constructor(previous: Pick<IndexPart, 'tail' | 'copyEnd'>, seed: number) {
    this.after = previous.tail.index;
    this.tail = previous.tail;
    this.copies = { sink: new ByteSink(), address: previous.copyEnd, seed };
  }

  get copyEnd(): number {
    return this.copies.address + this.copies.sink.byteLength;
  }

  get memoryBytes(): number {
    return ENTRY_OVERHEAD_BYTES * this.offsets.length + this.entries.byteLength + this.copies.sink.byteLength;
  }

  *adding(record: LogRecord): Work<void> {
    assert(follows(this.tail, record), 'the index received a record out of order');
    if (record.kind === 'events' && record.eventCount > 0) {
      for (const entry of yield* new RecordKeys(record).deriving(this.copies)) {
        this.put(entry);
        if (this.offsets.length % POSTINGS_AT_ONCE === 0) yield;
      }
    }
    if (record.kind === 'aggregate-snapshot' || record.kind === 'attributed-snapshot')
      this.put(snapshotEntry(record, this.copies));
    for (const key of scheduleKeysOf(record)) {
      // The key holds all the information, so the posting only names the record.
      const entry = new KeyEntry(key, record.index);
      entry.add(0, 0);
      this.put(entry);
      if (this.offsets.length % POSTINGS_AT_ONCE === 0) yield;
    }
    this.tail = tailAfter(record);
    this.logBytes += plainSizeOf(record);
  }

  *writing(writer: RunWriter): Work<void> {
    const [entries = []] = this.sort(Number.POSITIVE_INFINITY);
    const { bytes } = this;
    let written = 0;
    for (const entry of entries) {
      if (written++ % POSTINGS_AT_ONCE === 0) yield;
      const start = keyEnd(bytes, entry);
      const source = new ByteSource(bytes, start);
      const { index, count } = readPosting(source);
      writer.add(keyAt(bytes, entry), bytes, { index, count, start, end: source.position });
    }
    writer.finish();
  }

  cursor(): KeyCursor {
    return this;
  }

  seek(key: string): string | undefined {
    let least: string | undefined;
    for (const group of this.sorted) {
      const entry = group[this.lowerBound(group, key, 0)];
      if (entry !== undefined && (least === undefined || compareKeyAt(this.bytes, entry, least) < 0))
        least = keyAt(this.bytes, entry);
    }
    return least;
  }

  visit(key: string, { from, to }: Span, backwards: boolean, visitor: PostingVisitor): void {
    for (const group of backwards ? this.sorted.toReversed() : this.sorted) {
      let at = backwards ? this.lowerBound(group, key, to + 1) - 1 : this.lowerBound(group, key, from);
      for (; at >= 0 && at < group.length; at += backwards ? -1 : 1) {
        const entry = group[at] ?? 0;
        if (compareKeyAt(this.bytes, entry, key) !== 0) break;
        const posting = this.postingAt(entry);
        if (posting.index < from || posting.index > to || !visitor(posting)) return;
      }
    }
  }

  summarize(key: string, span: Span): KeySummary | undefined {
    let summary: KeySummary | undefined;
    this.visit(key, span, false, (newest) => {
      summary = { count: (summary?.count ?? 0) + newest.count, oldest: summary?.oldest ?? newest, newest };
      return true;
    });
    return summary;
  }

  private put(entry: KeyEntry): void {
    const { entries } = this;
    this.offsets.push(entries.byteLength);
    entries.uint16(entry.key.length);
    entries.latin1(entry.key);
    writePosting(entries, entry);
  }

  private postingAt(entry: number): Posting {
    return readPosting(new ByteSource(this.bytes, keyEnd(this.bytes, entry)));
  }

  /** The position of the first entry at or after a key and log index. */
  private lowerBound(group: Uint32Array, key: string, index: number): number {
    const orderOf = (entry: number): number =>
      compareKeyAt(this.bytes, entry, key) || this.postingAt(entry).index - index;
    return firstWhere(group, (entry) => orderOf(entry) >= 0);
  }

  private get sorted(): readonly Uint32Array[] {
    return this.sortedCount === this.offsets.length ? this.groups : this.sort(GROUP_RATIO);
  }

  /** Sorts the new entries, together with the groups that are less than `ratio` times as long. */
  private sort(ratio: number): readonly Uint32Array[] {
    const { groups, offsets, entries } = this;
    let count = offsets.length - this.sortedCount;
    while ((groups.at(-1)?.length ?? Number.POSITIVE_INFINITY) < ratio * (count + 1))
      count += groups.pop()?.length ?? 0;
    const group = new Uint32Array(offsets.slice(offsets.length - count));
    this.bytes = Buffer.from(entries.bytes.buffer, 0, entries.byteLength);
    sortEntries(this.bytes, group);
    groups.push(group);
    this.sortedCount = offsets.length;
    return groups;
  }
}
