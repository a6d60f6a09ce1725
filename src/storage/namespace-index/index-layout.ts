import { crc32 } from 'node:zlib';
import {
  actorId,
  ByteSink,
  ByteSource,
  counter,
  FlotillaError,
  type LogIndex,
  logIndex,
  viewOf,
} from '../../base/index.js';
import type { NamespaceCount } from '../../stream/index.js';
import type { LogPlace } from '../../wire/index.js';
import { decodeChecked, encodeChecked, STORED_FORMAT } from '../disk/index.js';
import { PROBES } from './name-filter.js';
import type { Stretch } from './stretches.js';

/**
 * A sealed segment's `namespaces` file says which of its records hold which
 * namespaces:
 *
 *     header     2,048 bytes: a checked line, see IndexHeader, and zeros
 *     copies     of each run its events once more, by namespace, where that saves reading (wire/gathered-events.ts)
 *     parents    among the copies and behind them: what the events caused, see parent-tables.ts
 *     directory  a row per namespace, ascending by bytes, in blocks of about 4 KiB, each with its CRC-32 behind it
 *     filter     which names may be in the directory, see name-filter.ts
 *     top        a checked line: the runs and, of each block, its first namespace and where it is; where the filter is
 *
 * It is made under another name and gets its own when it is whole and fsynced.
 * Everything in it comes from the records, and every byte is under a checksum
 * that is looked at before it is believed: where anything is wrong, the file is
 * made anew, and the records are read until then.
 */
export const INDEX_HEADER_BYTES = 2048;

export interface IndexHeader {
  /** The last record that it knows of: an index of another history is none. */
  readonly tail: LogPlace;
  /** CRC-32 of everything behind the header. */
  readonly checksum: number;
  readonly directoryAt: number;
  readonly topAt: number;
  readonly topBytes: number;
  /** Absent where no event has a parent. */
  readonly parents?: ParentsExtent | undefined;
}

/** It names the probes of the filter, too: an index that was made with others is of another format. */
export function encodeHeader(header: IndexHeader): Buffer {
  return Buffer.concat([encodeChecked({ ...header, probes: PROBES })], INDEX_HEADER_BYTES);
}

/** Undefined where it is damaged, or of another format: an index is made anew then. */
export function decodeHeader(bytes: Uint8Array): IndexHeader | undefined {
  const header = decodeChecked<IndexHeader>(bytes)?.content;
  // The zeros behind it count, too.
  return header?.format === STORED_FORMAT && encodeHeader(header).equals(bytes) ? header : undefined;
}

/** A part of the file. */
export interface Extent {
  readonly offset: number;
  readonly length: number;
}

/** Where parents are, and which events may have children in the segment: what most traces need to know. */
export interface ParentsExtent extends Extent {
  /** They hold the counters of all parents. */
  readonly stretches: readonly Stretch[];
}

/** Consecutive records of the segment. */
export interface IndexedRun {
  readonly firstIndex: LogIndex;
  readonly recordBytes: number;
}

/** A part of the directory. */
export interface DirectoryBlock extends Extent {
  readonly firstName: string;
}

export interface IndexTop {
  readonly runs: readonly IndexedRun[];
  readonly blocks: readonly DirectoryBlock[];
  readonly filter: Extent;
}

export function decodeTop(bytes: Uint8Array): IndexTop {
  const found = decodeChecked<IndexTop>(bytes);
  if (found === undefined) throw new FlotillaError('DATA_LOSS', 'the top of a namespace index is damaged');
  return found.content;
}

/** Where a namespace's events of one run are. */
export interface NamespacePlace {
  /** Position of the run in the segment. */
  readonly run: number;
  /** Bytes of the events themselves, about. */
  readonly eventBytes: number;
  /** Bytes of the records that hold them, other events included. */
  readonly recordBytes: number;
  /** The records that hold them, ascending. */
  readonly records: readonly LogIndex[];
  /** The events once more, next to each other; absent where reading the records costs hardly more. */
  readonly copy: Extent | undefined;
}

/** What a segment holds of one namespace. */
export interface NamespaceRow extends NamespaceCount {
  readonly name: Buffer;
  /** {@link NamespacePlace}s, ascending by run, encoded: lists of namespaces have no use for them. */
  readonly places: Uint8Array;
}

/**
 * Rows next to each other, ascending by name; a name leaves out what it has in common with the one before. Numbers are
 * LEB128.
 */
export class RowWriter {
  private readonly sink: ByteSink;
  private before: Buffer = NO_NAME;

  constructor(capacityBytes: number) {
    this.sink = new ByteSink(capacityBytes);
  }

  /** A view that holds until another row is added. */
  get bytes(): Uint8Array {
    return this.sink.bytes;
  }

  get byteLength(): number {
    return this.sink.byteLength;
  }

  add({ name, count, first, last, places }: NamespaceRow): void {
    const shared = commonLength(this.before, name);
    this.before = name;
    this.sink.varint(shared);
    this.sink.prefixed(name.subarray(shared));
    this.sink.varint(count);
    this.sink.varint(first.counter);
    this.sink.varint(first.actor);
    this.sink.varint(last.counter - first.counter);
    this.sink.varint(last.actor);
    this.sink.prefixed(places);
  }

  /** What was written as a block of the directory. */
  endBlock(): Uint8Array {
    this.sink.uint32(crc32(this.sink.bytes));
    return this.sink.bytes;
  }
}

/** The rows of a block of the directory. Throws DATA_LOSS where they are not what was written. */
export function rowsOf(block: Uint8Array): NamespaceRow[] {
  const end = block.byteLength - 4;
  if (end < 0 || viewOf(block).getUint32(end, true) !== crc32(block.subarray(0, end)))
    throw new FlotillaError('DATA_LOSS', 'the directory of a namespace index is damaged');
  return [...readRows(block.subarray(0, end))];
}

/** What a {@link RowWriter} wrote. */
export function* readRows(bytes: Uint8Array): Generator<NamespaceRow, void, undefined> {
  const source = new ByteSource(bytes);
  let name = NO_NAME;
  while (!source.atEnd) {
    name = Buffer.concat([name.subarray(0, source.varint()), source.prefixed()]);
    const count = source.varint();
    const first = { counter: counter(source.varint()), actor: actorId(source.varint()) };
    const last = { counter: counter(first.counter + source.varint()), actor: actorId(source.varint()) };
    yield { name, count, first, last, places: source.prefixed() };
  }
}

/** `base`: the record before the segment. The result is a view of `sink`, which loses what it held. */
export function encodePlace(place: NamespacePlace, base: LogIndex, sink = new ByteSink()): Uint8Array {
  sink.clear();
  sink.varint(place.run);
  sink.varint(place.eventBytes);
  sink.varint(place.recordBytes);
  sink.varint(place.records.length);
  let before: number = base;
  for (const index of place.records) {
    sink.varint(index - before);
    before = index;
  }
  sink.varint(place.copy?.length ?? 0);
  if (place.copy !== undefined) sink.varint(place.copy.offset);
  return sink.bytes;
}

export function readPlaces(row: NamespaceRow, base: LogIndex): NamespacePlace[] {
  const source = new ByteSource(row.places);
  const places: NamespacePlace[] = [];
  while (!source.atEnd) {
    const run = source.varint();
    const eventBytes = source.varint();
    const recordBytes = source.varint();
    const records: LogIndex[] = [];
    let index: number = base;
    for (let left = source.varint(); left > 0; left--) {
      index += source.varint();
      records.push(logIndex(index));
    }
    const length = source.varint();
    const copy = length === 0 ? undefined : { offset: source.varint(), length };
    places.push({ run, eventBytes, recordBytes, records, copy });
  }
  return places;
}

const NO_NAME = Buffer.alloc(0);

function commonLength(left: Buffer, right: Buffer): number {
  const end = Math.min(left.byteLength, right.byteLength);
  let length = 0;
  while (length < end && left[length] === right[length]) length++;
  return length;
}
