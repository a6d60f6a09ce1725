import { assert, ByteSink, ByteSource, firstWhere, type Work } from '../../base/index.js';
import { follows, type LogRecord, type LogTail, tailAfter } from '../../wire/index.js';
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
import { type CopyTarget, type KeyEntry, RecordKeys } from './record-keys.js';
import type { RunWriter } from './run-writer.js';
import { SortedKeys } from './sorted-keys.js';

/** The JavaScript heap that a key uses in addition to its characters, and that a posting uses. */
const KEY_OVERHEAD_BYTES = 130;
const POSTING_OVERHEAD_BYTES = 12;
const POSTINGS_AT_ONCE = 1024;

/** The newest part of an index. A record counts once `tail` has reached it. */
export class MemoryTable implements IndexPart, KeyCursor {
  readonly after: number;
  tail: LogTail;
  readonly copies: CopyTarget;
  /** The size of the records that the table covers. */
  logBytes = 0;
  private heapBytes = 0;
  private readonly keys = new SortedKeys();
  private readonly postings = new ByteSink();
  /** For each key, where its postings start in `postings`. */
  private readonly offsets = new Map<string, number[]>();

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
    return this.heapBytes + this.postings.byteLength + this.copies.sink.byteLength;
  }

  *adding(record: LogRecord): Work<void> {
    assert(follows(this.tail, record), 'the index receives the records of one log in order');
    if (record.kind === 'events' && record.eventCount > 0) {
      for (const entry of yield* new RecordKeys(record).deriving(this.copies)) {
        this.put(entry);
        if (!this.keys.needsSorting) continue;
        yield* this.keys.sorting('similar');
        yield;
      }
    }
    this.tail = tailAfter(record);
    this.logBytes += record.bytes.byteLength;
  }

  *writing(writer: RunWriter): Work<void> {
    const { bytes } = this.postings;
    let written = 0;
    for (const key of yield* this.keys.sorting('all')) {
      for (const start of this.offsets.get(key) ?? []) {
        const source = new ByteSource(bytes, start);
        const { index, count } = readPosting(source);
        writer.add(key, bytes, { index, count, start, end: source.position });
        if (++written % POSTINGS_AT_ONCE === 0) yield;
      }
    }
    writer.finish();
  }

  cursor(): KeyCursor {
    return this;
  }

  seek(key: string): string | undefined {
    return this.keys.seek(key);
  }

  visit(key: string, { from, to }: Span, backwards: boolean, visitor: PostingVisitor): void {
    const offsets = this.offsets.get(key);
    if (offsets === undefined) return;
    const { bytes } = this.postings;
    const postingAt = (offset = 0): Posting => readPosting(new ByteSource(bytes, offset));
    const start = firstWhere(offsets, (offset) => postingAt(offset).index >= from);
    const end = firstWhere(offsets, (offset) => postingAt(offset).index > to);
    for (let step = 0; step < end - start; step++)
      if (!visitor(postingAt(offsets[backwards ? end - 1 - step : start + step]))) return;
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
    const { key } = entry;
    const offsets = this.offsets.get(key);
    if (offsets === undefined) {
      this.offsets.set(key, [this.postings.byteLength]);
      this.keys.add(key);
      this.heapBytes += KEY_OVERHEAD_BYTES + key.length;
    } else offsets.push(this.postings.byteLength);
    this.heapBytes += POSTING_OVERHEAD_BYTES;
    writePosting(this.postings, entry);
  }
}
