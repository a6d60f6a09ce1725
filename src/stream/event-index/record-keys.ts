import { type ByteSink, firstWhere, present, type Work } from '../../base/index.js';
import { batchesOf, type LogRecord, openingStoredBatch, plainSizeOf } from '../../wire/index.js';
import { appendChecksum } from './block.js';
import { commonCopiedSize, copiedSize, type OpenBatch, writeEvent, writeKey } from './event-copy.js';
import { counterKey, KEY_KINDS, keyOf } from './keys.js';
import type { Posting } from './posting.js';

/** A namespace's events are copied unless they make up at least this fraction and this many bytes of a record. */
const LOG_SHARE = 1 / 16;
const LOG_BYTES = 2048;
/** A batch stores a repeated type once, and a copy stores it per event. This limits the growth per event. */
const GROWTH_BYTES = 256;
const EVENTS_AT_ONCE = 512;

/**
 * The posting of a record key points to one locator per event: the distance from the event's copy to the first locator
 * (4 bytes) and the length of the copy (4 bytes; 0 if there is none). Copies are checksummed, so locators need no
 * checksum.
 */
export const LOCATOR_BYTES = 8;
/** The `firstActor` of a record whose events have different actors. */
export const MIXED_ACTORS = 0;

/** Receives the copies of a record. */
export interface CopyTarget {
  readonly sink: ByteSink;
  /** The address of the sink's first byte. */
  readonly address: number;
  readonly seed: number;
}

/** A posting under construction. */
export class KeyEntry implements Posting {
  readonly key: string;
  readonly index: number;
  count = 0;
  first = 0;
  last = 0;
  firstActor = 0;
  lastActor = 0;
  address = 0;
  length = 0;
  eventBytes = 0;
  /** The position in the record of the first event that has been linked. */
  head = 0;

  constructor(key: string, index: number) {
    this.key = key;
    this.index = index;
  }

  add(counter: number, actor: number): void {
    if (this.count++ === 0) {
      this.first = counter;
      this.firstActor = actor;
    }
    this.last = counter;
    this.lastActor = actor;
  }
}

interface GroupedBatch extends OpenBatch {
  /** The entries of the batch's distinct namespaces. */
  readonly known: KeyEntry[];
}

/** Derives the keys of one record with events, and copies the events that would be expensive to read from the log. */
export class RecordKeys {
  private readonly record: LogRecord;
  private readonly batches: GroupedBatch[] = [];
  private readonly keys: KeyEntry[] = [];
  /** Only needed if the record has several batches, because a batch lists each namespace once. */
  private namespaces: Map<string, KeyEntry> | undefined;
  /** By position in the record: the position of the next event in its namespace, or 0. Only copies need it. */
  private following: number[] | undefined;
  private eventBytes = 0;

  constructor(record: LogRecord) {
    this.record = record;
  }

  *deriving(copies: CopyTarget): Work<KeyEntry[]> {
    const { record, keys } = this;
    const batches = batchesOf(record);
    if (batches.length > 1) this.namespaces = new Map();
    for (const stored of batches) {
      const batch = { header: stored.header, body: yield* openingStoredBatch(stored), known: [] };
      this.batches.push(batch);
      for (let from = 0; from < batch.header.count; from += EVENTS_AT_ONCE) {
        this.group(batch, from);
        yield;
      }
    }
    const mayCopy = this.eventBytes <= plainSizeOf(record) + GROWTH_BYTES * record.eventCount;
    const copiedBelow = mayCopy ? Math.max(LOG_BYTES, LOG_SHARE * this.eventBytes) : 0;
    let copied = 0;
    for (const entry of keys) {
      if (entry.eventBytes >= copiedBelow) continue;
      this.copy(entry, copies);
      copied += entry.count;
      if (copied % EVENTS_AT_ONCE < entry.count) yield;
    }
    keys.push(this.recordKey(copied > 0 ? copies : undefined));
    return this.batches.some(({ body }) => body.columns.parents) ? keys.concat(yield* this.parentKeys()) : keys;
  }

  private group({ header, body, known }: GroupedBatch, from: number): void {
    const { baseCounter, actor } = header;
    const commonBytes = commonCopiedSize(body);
    const end = Math.min(header.count, from + EVENTS_AT_ONCE);
    for (let position = from; position < end; position++) {
      const distinct = body.namespaceIndexOf(position);
      known[distinct] ??= this.entryOf(body.namespaceOf(position));
      const entry = known[distinct];
      const bytes = commonBytes === undefined ? copiedSize(body, position) : commonBytes + body.dataLengthOf(position);
      entry.add(baseCounter + position, actor);
      entry.eventBytes += bytes;
      this.eventBytes += bytes;
    }
  }

  private entryOf(namespace: string): KeyEntry {
    const known = this.namespaces?.get(namespace);
    if (known !== undefined) return known;
    const entry = new KeyEntry(keyOf(namespace), this.record.index);
    this.namespaces?.set(namespace, entry);
    this.keys.push(entry);
    return entry;
  }

  /** Chains the events of each namespace, starting at its `head`. */
  private link(): number[] {
    const { eventCount, firstCounter } = this.record;
    const following = new Array<number>(eventCount);
    for (const batch of this.batches.toReversed()) {
      const offset = (batch.header.baseCounter - firstCounter) | 0;
      for (let position = batch.header.count - 1; position >= 0; position--) {
        const entry = entryAt(batch, position);
        following[offset + position] = entry.head;
        entry.head = offset + position;
      }
    }
    return following;
  }

  private copy(entry: KeyEntry, { sink, address, seed }: CopyTarget): void {
    const start = sink.byteLength;
    writeKey(sink, entry.key);
    this.following ??= this.link();
    for (let at = entry.head, left = entry.count; left > 0; at = this.following[at] ?? 0, left--) {
      const counter = this.record.firstCounter + at;
      const batch = this.batchOf(counter);
      writeEvent(sink, batch, counter - batch.header.baseCounter);
    }
    appendChecksum(sink, start, seed);
    entry.address = address + start;
    entry.length = sink.byteLength - start;
  }

  private batchOf(counter: number): OpenBatch {
    const next = firstWhere(this.batches, ({ header }) => header.baseCounter > counter);
    return present(this.batches[next - 1], 'the event is not in this record');
  }

  private recordKey(copies: CopyTarget | undefined): KeyEntry {
    const { index, firstCounter, eventCount } = this.record;
    const last = firstCounter + eventCount - 1;
    const { actor } = this.batchOf(last).header;
    const entry = new KeyEntry(counterKey(KEY_KINDS.record, last), index);
    entry.add(firstCounter, this.batches.every(({ header }) => header.actor === actor) ? actor : MIXED_ACTORS);
    entry.add(last, actor);
    entry.count = eventCount;
    if (copies === undefined) return entry;
    entry.address = copies.address + copies.sink.byteLength;
    entry.length = LOCATOR_BYTES * eventCount;
    for (const batch of this.batches) {
      for (let position = 0; position < batch.header.count; position++) {
        const { address, length } = entryAt(batch, position);
        copies.sink.uint32(length > 0 ? entry.address - address : 0);
        copies.sink.uint32(length);
      }
    }
    return entry;
  }

  /** A parent key points to the copy that holds all its children in this record, or else to the record. */
  private *parentKeys(): Work<KeyEntry[]> {
    const parents = new Map<number, KeyEntry>();
    for (const batch of this.batches) {
      const { header, body } = batch;
      for (let position = 0; position < header.count; position++) {
        if (position % EVENTS_AT_ONCE === 0) yield;
        const parent = body.parentOf(position)?.counter;
        if (parent === undefined) continue;
        const counter = header.baseCounter + position;
        const { address, length } = entryAt(batch, position);
        const entry = parents.get(parent) ?? new KeyEntry(counterKey(KEY_KINDS.parent, parent), this.record.index);
        entry.length = entry.count === 0 || (entry.address === address && entry.length === length) ? length : 0;
        entry.address = address;
        entry.add(counter, header.actor);
        parents.set(parent, entry);
      }
    }
    return [...parents.values()];
  }
}

function entryAt({ body, known }: GroupedBatch, position: number): KeyEntry {
  return present(known[body.namespaceIndexOf(position)], 'the batch was not grouped');
}
