import { assert, ByteSink, ByteSource, uint32At, type Work } from '../../../base/index.ts';
import { follows, type LogRecord, type LogTail, plainSizeOf, tailAfter } from '../../../codecs/index.ts';
import { addFailureKeys } from '../keys/failure-keys.ts';
import { addIdempotencyKeys } from '../keys/idempotency-keys.ts';
import { KEY_KINDS, NAMESPACE_KIND, UNLISTED_TAGS } from '../keys/keys.ts';
import { addingLinkKeys, type LinkedEvents } from '../keys/link-keys.ts';
import {
  type EventSink,
  type IndexPart,
  type KeyCursor,
  type KeySummary,
  type PostingVisitor,
  readPosting,
  type Span,
  writeRecordPosting,
} from '../keys/posting.ts';
import { RecordKeys } from '../keys/record-keys.ts';
import { scheduleKeysOf } from '../keys/schedule-keys.ts';
import { Shapes } from '../keys/shapes.ts';
import { addSingleEvent } from '../keys/single-event-keys.ts';
import { addSnapshotKey } from '../keys/snapshot-keys.ts';
import { TagNames } from '../keys/tag-names.ts';
import { addBackReference } from './back-references.ts';
import { compareKeyAt, keyAt, keyEnd, memoryOf } from './entries.ts';
import { EntryLists, type EntryMemory } from './entry-lists.ts';
import { writingEntries } from './flush.ts';
import type { TableContent } from './folder.ts';
import type { RunWriter } from './run-writer.ts';

/** The memory per entry for its offset and the sort arrays. */
const ENTRY_OVERHEAD_BYTES = 48;
const RESERVED_SHARE = 1.125;
const POSTINGS_AT_ONCE = 1024;

/** Keys are of the same kind if they have the same first byte, or are both namespaces. Kinds sort like their keys. */
function kindOf(firstByte: number): number {
  return Math.min(firstByte, NAMESPACE_KIND);
}

/**
 * The newest part of an index, held in memory like an LSM tree's memtable. A record is covered once `tail` has reached
 * it. Each kind of key is sorted on demand, so a load does not pay for the keys of other queries.
 */
export class MemoryTable implements IndexPart, KeyCursor, EventSink, EntryMemory {
  readonly tagNames = new TagNames();
  readonly after: number;
  readonly firstCounter: number;
  tail: LogTail;
  purgedThrough: number;
  /** The size of the records that the table covers. */
  logBytes = 0;
  hasUnlistedTags = false;
  hasLinks = false;
  /** See `RunCoverage`. */
  awaitsCopies = false;
  /** Whether further batches may add to that. A load ends it, because following ids costs more than reading copies. */
  defersCopies = false;
  /** Whether a query has looked for a namespace or a tag. */
  hasServedLoads = false;
  private readonly ownShapes = new Shapes();
  /** One entry per posting, in log order. Its value is the posting's offset, so that sorting touches little memory. */
  private readonly entries: ByteSink;
  private readonly postings: ByteSink;
  private lastPosting = 0;
  private readonly offsets: number[] = [];
  /** The first `listedCount` entries, by kind of key. */
  private readonly kinds: (EntryLists | undefined)[] = [];
  private listedCount = 0;
  /** The entries and the postings as of the last query. */
  bytes: Buffer = Buffer.alloc(0);
  private postingBytes = this.bytes;

  /** Starts a table for the records after `tail`. It reserves a little more memory than the table `like` uses. */
  constructor(tail: LogTail, purgedThrough: number, like?: MemoryTable) {
    this.entries = new ByteSink(like && Math.ceil(RESERVED_SHARE * like.entries.byteLength));
    this.postings = new ByteSink(like && Math.ceil(RESERVED_SHARE * like.postings.byteLength));
    this.after = tail.index;
    this.firstCounter = tail.nextCounter;
    this.tail = tail;
    this.purgedThrough = purgedThrough;
  }

  get memoryBytes(): number {
    return ENTRY_OVERHEAD_BYTES * this.offsets.length + this.entries.byteLength + this.postings.byteLength;
  }

  /** `linked` holds the events of a link record. */
  *adding(record: LogRecord, linked?: readonly LinkedEvents[]): Work<void> {
    assert(follows(this.tail, record), 'the index received a record out of order');
    const { postingCount } = this;
    if (record.kind === 'events' && record.eventCount > 0 && !addSingleEvent(record, this)) {
      const keys = new RecordKeys(record, this);
      yield* keys.adding();
      if (!keys.hasCopiedAll) yield* this.addingBackReferences(postingCount);
    }
    if (linked !== undefined) {
      this.hasLinks = true;
      yield* addingLinkKeys(record, linked, this);
      yield* this.addingBackReferences(postingCount);
      // Indexing the link again would read these records again.
      for (const { recordBytes } of linked) this.logBytes += recordBytes;
    }
    addSnapshotKey(record, this);
    addFailureKeys(record, this);
    addIdempotencyKeys(record, this);
    for (const key of scheduleKeysOf(record)) {
      // The key holds all the information, so the posting only names the record.
      writeRecordPosting(this.open(key), record.index);
      if (this.offsets.length % POSTINGS_AT_ONCE === 0) yield;
    }
    this.tail = tailAfter(record);
    this.logBytes += plainSizeOf(record);
  }

  private *addingBackReferences(from: number): Work<void> {
    for (let at = from, end = this.postingCount; at < end; at += POSTINGS_AT_ONCE) {
      const until = Math.min(end, at + POSTINGS_AT_ONCE);
      this.visitAdded(at, (key, bytes, start) => addBackReference(readPosting(key, bytes, start), this), until);
      yield;
    }
  }

  get postingCount(): number {
    return this.offsets.length;
  }

  /** Visits encoded postings in the order in which they were added. `from` and `end` are values of `postingCount`. */
  visitAdded(from: number, visit: (key: string, bytes: Buffer, start: number) => void, end = this.postingCount): void {
    this.refreshViews();
    for (const entry of this.offsets.slice(from, end))
      visit(keyAt(this.bytes, entry), this.postingBytes, this.postingStart(entry));
  }

  open(key: string, second = '', third = ''): ByteSink {
    this.lastPosting = this.postings.byteLength;
    this.repeat(key, second, third);
    return this.postings;
  }

  repeat(key: string, second = '', third = ''): void {
    const { entries } = this;
    const length = key.length + second.length + third.length;
    if (length === UNLISTED_TAGS.length && key === UNLISTED_TAGS) this.hasUnlistedTags = true;
    this.offsets.push(entries.byteLength);
    entries.uint16(length);
    entries.latin1(key);
    if (length > key.length) {
      entries.latin1(second);
      entries.latin1(third);
    }
    entries.uint32(this.lastPosting);
  }

  deferCopies(): boolean {
    this.awaitsCopies ||= this.defersCopies;
    return this.defersCopies;
  }

  noteTagged(typeHash: string, namespace: string): void {
    this.ownShapes.add(typeHash, namespace);
  }

  shapes(): Shapes {
    return this.ownShapes;
  }

  /** Valid until the next record is added. */
  get content(): TableContent {
    return { entries: this.entries.bytes, postings: this.postings.bytes, count: this.postingCount };
  }

  *writing(writer: RunWriter): Work<void> {
    for (const kind of this.byKind())
      if (kind !== undefined) yield* writingEntries(this.content, yield* kind.sortingAll(), writer);
  }

  cursor(): KeyCursor {
    return this;
  }

  seek(key: string): string | undefined {
    const kinds = this.byKind();
    let least: string | undefined;
    for (let kind = this.soughtKindOf(key); least === undefined && kind < kinds.length; kind++)
      for (const list of kinds[kind]?.sorted() ?? []) {
        const at = list.moveTo(key, 0);
        const entry = at < list.rows ? list.startOf(at) : undefined;
        if (entry !== undefined && (least === undefined || compareKeyAt(this.bytes, entry, least) < 0))
          least = keyAt(this.bytes, entry);
      }
    return least;
  }

  visit(key: string, span: Span, backwards: boolean, visitor: PostingVisitor): void {
    const lists = this.byKind()[this.soughtKindOf(key)]?.sorted() ?? [];
    for (const list of backwards ? lists.toReversed() : lists) {
      let at = backwards ? list.moveTo(key, span.to + 1) - 1 : list.moveTo(key, span.from);
      for (; at >= 0 && at < list.rows; at += backwards ? -1 : 1) {
        const entry = list.startOf(at);
        if (compareKeyAt(this.bytes, entry, key) !== 0) break;
        const posting = readPosting(key, this.postingBytes, this.postingStart(entry));
        if (posting.index < span.from || posting.index > span.to || !visitor(posting)) return;
      }
      list.guess = at;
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

  private soughtKindOf(key: string): number {
    const kind = kindOf(key.charCodeAt(0) || 0);
    if (kind === NAMESPACE_KIND || kind === KEY_KINDS.tag) {
      this.hasServedLoads = true;
      this.defersCopies = false;
    }
    return kind;
  }

  private postingStart(entry: number): number {
    return uint32At(this.bytes, keyEnd(this.bytes, entry));
  }

  logIndexOf(entry: number): number {
    return new ByteSource(this.postingBytes, this.postingStart(entry)).varint();
  }

  private byKind(): readonly (EntryLists | undefined)[] {
    const { offsets, kinds } = this;
    if (this.listedCount < offsets.length) this.refreshViews();
    for (const { bytes } = this; this.listedCount < offsets.length; this.listedCount++) {
      const entry = offsets[this.listedCount] ?? 0;
      const kind = keyEnd(bytes, entry) === entry + 2 ? 0 : kindOf(bytes[entry + 2] ?? 0);
      kinds[kind] ??= new EntryLists(this);
      kinds[kind].unsorted.push(entry);
    }
    return kinds;
  }

  private refreshViews(): void {
    this.bytes = memoryOf(this.entries, this.bytes);
    this.postingBytes = memoryOf(this.postings, this.postingBytes);
  }
}
