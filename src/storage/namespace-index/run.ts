import { ByteSink, counter, LIMITS, type LogIndex, MinHeap, present, type Work } from '../../base/index.js';
import { type BatchHeader, type Event, type EventId, sizeOf } from '../../event/index.js';
import { type BodyReader, batchesOf, type LogRecord, openingStoredBatch, packGathered } from '../../wire/index.js';
import { encodePlace, type NamespacePlace, RowWriter } from './index-layout.js';
import type { Pace } from './indexer.js';

/**
 * A run ends with the record that exceeds this, or the bytes that the caller says: it is what is held in memory while
 * an index is made.
 */
const RUN_NAMESPACES = 16 * 1024;

/**
 * Events are copied where the records that hold them are more than this many times as large, or where they are few of
 * the run: to open LevelDB for these takes longer than to read them.
 */
const COPY_RATIO = 2;

/** What an event takes in a copy beside its data, about. */
const COPIED_EVENT_OVERHEAD_BYTES = 6;

/** Between two places where other work may go first. */
const NAMES_AT_ONCE = 512;
const EVENTS_AT_ONCE = 4096;

interface HeldBatch {
  readonly header: BatchHeader;
  readonly body: BodyReader;
  /** Number of its first event in the run. */
  readonly start: number;
  readonly record: LogIndex;
  readonly recordBytes: number;
}

/** The file that takes the copies. */
export interface CopyFile {
  /** Where the next bytes will stand. */
  readonly offset: number;
  append(bytes: Uint8Array): void;
}

/**
 * Consecutive records, with all their events sorted by namespace together. Nothing is decoded but the namespaces; each
 * event is then met once more where it is copied.
 */
export class Run {
  private readonly number: number;
  private readonly base: LogIndex;
  private readonly maxBytes: number;
  private readonly batches: HeldBatch[] = [];
  private readonly names: string[] = [];
  private readonly ids = new Map<string, number>();
  /** Per namespace its number of events. */
  private readonly counts: number[] = [];
  /** Per event its namespace. */
  private namespaceOf = new Uint32Array(2 ** 14);
  private events = 0;
  private bytes = 0;

  /** `base`: the record before the segment. */
  constructor(number: number, base: LogIndex, maxBytes: number) {
    this.number = number;
    this.base = base;
    this.maxBytes = maxBytes;
  }

  get isFull(): boolean {
    return this.bytes >= this.maxBytes || this.names.length >= RUN_NAMESPACES;
  }

  /** Of the records in it. */
  get recordBytes(): number {
    return this.bytes;
  }

  /** Returns the record's batches. Throws DATA_LOSS where it holds something that is none. */
  *add(record: LogRecord): Work<readonly Pick<HeldBatch, 'header' | 'body'>[]> {
    this.bytes += record.bytes.byteLength;
    if (record.kind !== 'events') return [];
    const first = this.batches.length;
    for (const batch of batchesOf(record)) {
      const body = yield* openingStoredBatch(batch);
      const { index, bytes } = record;
      const held = { header: batch.header, body, start: this.events, record: index, recordBytes: bytes.byteLength };
      this.batches.push(held);
      yield* this.addEvents(body);
    }
    return this.batches.slice(first);
  }

  /** The rows of its namespaces; the copies go to the file. */
  async rows(file: CopyFile, pace: Pace): Promise<Uint8Array> {
    const rows = new RowWriter(64 * 1024);
    const places = new ByteSink();
    const { order, starts, batchOf } = await pace.run(this.sorted());
    for (const id of await pace.run(sortedByName(this.names))) {
      const events = order.subarray(present(starts[id], 'a start'), present(starts[id + 1], 'an end'));
      const [first, last] = [events[0] ?? 0, events.at(-1) ?? 0];
      rows.add({
        name: Buffer.from(this.names[id] ?? ''),
        count: events.length,
        first: this.idOf(first, batchOf),
        last: this.idOf(last, batchOf),
        places: encodePlace(await this.placeOf(events, batchOf, file, pace), this.base, places),
      });
      if (pace.isDue) await pace.rest();
    }
    return rows.bytes;
  }

  private *addEvents(body: BodyReader): Work<void> {
    const local: number[] = [];
    for (const name of body.namespaces) if (local.push(this.idOfName(name)) % NAMES_AT_ONCE === 0) yield;
    if (this.events + body.count > this.namespaceOf.length) {
      const larger = new Uint32Array(2 * (this.events + body.count));
      larger.set(this.namespaceOf);
      this.namespaceOf = larger;
    }
    for (let position = 0; position < body.count; position++) {
      const id = local[body.namespaceIndexOf(position)] ?? 0;
      this.namespaceOf[this.events++] = id;
      this.counts[id] = (this.counts[id] ?? 0) + 1;
    }
  }

  private idOfName(name: string): number {
    const known = this.ids.get(name);
    if (known !== undefined) return known;
    const id = this.names.push(name) - 1;
    this.ids.set(name, id);
    this.counts.push(0);
    return id;
  }

  /** The events' numbers, one namespace's after the other's, each ascending; and of each event its batch. */
  private *sorted(): Work<{ order: Uint32Array; starts: Uint32Array; batchOf: Uint32Array }> {
    const starts = new Uint32Array(this.names.length + 1);
    for (const [id, count] of this.counts.entries()) starts[id + 1] = (starts[id] ?? 0) + count;
    const next = starts.slice();
    const order = new Uint32Array(this.events);
    const batchOf = new Uint32Array(this.events);
    for (const [at, { start, body }] of this.batches.entries()) {
      for (let event = start; event < start + body.count; event++) {
        const id = this.namespaceOf[event] ?? 0;
        const to = next[id] ?? 0;
        next[id] = to + 1;
        order[to] = event;
        batchOf[event] = at;
        if (event % EVENTS_AT_ONCE === 0) yield;
      }
    }
    return { order, starts, batchOf };
  }

  private async placeOf(
    events: Uint32Array,
    batchOf: Uint32Array,
    file: CopyFile,
    pace: Pace,
  ): Promise<NamespacePlace> {
    const records: LogIndex[] = [];
    let eventBytes = 0;
    let recordBytes = 0;
    let lastRecord = 0;
    for (const event of events) {
      const batch = this.batchAt(batchOf[event]);
      eventBytes += batch.body.dataLengthOf(event - batch.start) + COPIED_EVENT_OVERHEAD_BYTES;
      if (batch.record === lastRecord) continue;
      lastRecord = batch.record;
      recordBytes += batch.recordBytes;
      records.push(batch.record);
    }
    const isSmall = eventBytes <= LIMITS.copiedNamespaceBytes && eventBytes * COPY_RATIO <= this.bytes;
    const isCopied = isSmall || recordBytes > eventBytes * COPY_RATIO;
    const { offset } = file;
    if (isCopied) await this.copy(events, batchOf, file, pace);
    const copy = isCopied ? { offset, length: file.offset - offset } : undefined;
    return { run: this.number, eventBytes, recordBytes, records, copy };
  }

  /** Copies in pieces that go out to a reader as they are. */
  private async copy(events: Uint32Array, batchOf: Uint32Array, file: CopyFile, pace: Pace): Promise<void> {
    let piece: Event[] = [];
    let bytes = 0;
    for (const event of events) {
      const { header, body, start } = this.batchAt(batchOf[event]);
      const position = event - start;
      const copied = {
        id: { counter: counter(header.baseCounter + position), actor: header.actor },
        parentId: body.parentOf(position),
        namespace: body.namespaceOf(position),
        timestampMs: header.timestampMs,
        data: body.dataOf(position),
        type: body.typeOf(position),
        contentType: body.contentTypeOf(position),
        metadata: body.metadataOf(position),
      };
      piece.push(copied);
      // The namespace is the same for all.
      bytes += sizeOf(copied) - copied.namespace.length + COPIED_EVENT_OVERHEAD_BYTES;
      if (piece.length < EVENTS_AT_ONCE && bytes < LIMITS.readResponseBytes) continue;
      file.append(packGathered(piece));
      piece = [];
      bytes = 0;
      if (pace.isDue) await pace.rest();
    }
    if (piece.length > 0) file.append(packGathered(piece));
  }

  private idOf(event: number, batchOf: Uint32Array): EventId {
    const { header, start } = this.batchAt(batchOf[event]);
    return { counter: counter(header.baseCounter + event - start), actor: header.actor };
  }

  private batchAt(position: number | undefined): HeldBatch {
    return present(this.batches[position ?? -1], 'each event is of a batch');
  }
}

/** Positions in `names`, by the bytes of what stands there: pieces are sorted, and then merged as they are taken. */
function* sortedByName(names: readonly string[]): Work<Iterable<number>> {
  const keys: string[] = [];
  const compare = (left: number, right: number): number => ((keys[left] ?? '') < (keys[right] ?? '') ? -1 : 1);
  const pieces = new MinHeap<number[]>((left, right) => compare(left.at(-1) ?? 0, right.at(-1) ?? 0));
  while (keys.length < names.length) {
    const piece = names.slice(keys.length, keys.length + NAMES_AT_ONCE).map((name) => keys.push(bytesOf(name)) - 1);
    pieces.push(piece.sort((left, right) => compare(right, left)));
    yield;
  }
  return merged(pieces);
}

/** Each piece is descending. */
function* merged(pieces: MinHeap<number[]>): Iterable<number> {
  for (let piece = pieces.pop(); piece !== undefined; piece = pieces.pop()) {
    yield present(piece.pop(), 'no piece is empty');
    if (piece.length > 0) pieces.push(piece);
  }
}

/** A character for each byte of its UTF-8: UTF-16 sorts differently. */
function bytesOf(name: string): string {
  return Buffer.byteLength(name) === name.length ? name : Buffer.from(name).toString('latin1');
}
