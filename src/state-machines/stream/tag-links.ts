import { type ActorId, ByteSink, ByteSource, type CounterSet, LIMITS, type LogIndex } from '../../base/index.ts';
import { unknownContent } from '../content.ts';
import type { Command, CommittedRecord } from '../state-machine.ts';

/*
 * A `tag-links` record adds tags to earlier events (ADR 45). Its payload is the format and the fields of `LinkHeader`,
 * as varints. Each link follows as the distance from the previous link's counter, and its length-prefixed tags.
 */

/**
 * Who may have passed the events without their new tags. The position in this list, from 1, is the record's format.
 * `readers` excludes consumer groups, and `listed` adds those in the header. With `nobody`, the link is quiet:
 * snapshots and cached histories stay valid. From cluster version 10, no link is written as `anybody`.
 */
export const PASSERS = ['anybody', 'readers', 'nobody', 'listed'] as const;

export type PassedBy = (typeof PASSERS)[number];

/** A consumer group had passed the events of a link record up to this counter. */
export type Passer = readonly [generation: number, counter: number];

/** The events of some link records lie between these counters, inclusive. */
interface LinkedRange {
  readonly firstCounter: number;
  readonly lastCounter: number;
  readonly events: number;
}

/** A purge keeps the header, because the state depends on it. */
export interface LinkHeader extends LinkedRange {
  /** The index of the stream's previous link record, or 0. */
  readonly previous: number;
  /** The links of one pass ascend by counter, across its records. The index relies on that order. */
  readonly pass: number;
  readonly passedBy: PassedBy;
  /** Empty unless `passedBy` is `listed`. */
  readonly passers: readonly Passer[];
}

/** Summarizes consecutive link records. */
export interface LinkExtent extends LinkedRange {
  readonly firstIndex: number;
  readonly lastIndex: number;
}

/** Locates a stream's link records. Its size does not depend on their number. */
export interface LinkDirectory {
  /** The index of the last link record. */
  readonly index: LogIndex;
  /** The index of the last one that was not quiet, or 0. Absent if it equals `index`. */
  readonly revisedIndex?: number;
  /** In log order. Retention does not drop them, because a purge must also find expired links. */
  readonly extents: readonly LinkExtent[];
  /** The passes that can be continued, least recently used first. */
  readonly passes: readonly (readonly [pass: number, lastCounter: number])[];
}

export function writeLinkHeader(sink: ByteSink, header: LinkHeader): void {
  const { previous, pass, firstCounter, lastCounter, events, passers } = header;
  const format = PASSERS.indexOf(header.passedBy) + 1;
  for (const value of [format, previous, pass, firstCounter, lastCounter, events]) sink.varint(value);
  if (header.passedBy === 'listed') for (const value of [passers.length, ...passers.flat()]) sink.varint(value);
}

function readHeader(source: ByteSource): LinkHeader {
  const format = source.varint();
  const passedBy = PASSERS[format - 1];
  if (passedBy === undefined) throw unknownContent(`a tag-links record of format ${format}`);
  const readPasser = (): Passer => [source.varint(), source.varint()];
  return {
    previous: source.varint(),
    pass: source.varint(),
    firstCounter: source.varint(),
    lastCounter: source.varint(),
    events: source.varint(),
    passedBy,
    passers: passedBy === 'listed' ? Array.from({ length: source.varint() }, readPasser) : [],
  };
}

export function linkHeaderOf(payload: Uint8Array): LinkHeader {
  return readHeader(new ByteSource(payload));
}

/** Visits the links in ascending order. The tags of each are the bytes from `start` to `end`. */
export function visitLinks(payload: Uint8Array, visit: (counter: number, start: number, end: number) => void): void {
  const source = new ByteSource(payload);
  readHeader(source);
  for (let counter = 0; !source.atEnd;) {
    counter += source.varint();
    const start = source.skip(source.varint());
    visit(counter, start, source.position);
  }
}

/** Removes the links of erased events from a payload. Returns undefined if it has none. */
export function withoutLinksOf(payload: Uint8Array, erased: CounterSet): Uint8Array | undefined {
  const header = linkHeaderOf(payload);
  if (!erased.overlaps(header.firstCounter, header.lastCounter)) return undefined;
  const sink = new ByteSink(payload.byteLength);
  let last = 0;
  writeLinkHeader(sink, header);
  visitLinks(payload, (counter, start, end) => {
    if (erased.has(counter)) return;
    sink.varint(counter - last);
    sink.prefixed(payload.subarray(start, end));
    last = counter;
  });
  return sink.byteLength === payload.byteLength ? undefined : sink.bytes;
}

/** Chooses the pass for the next link record: the one that ended closest before its first event, or a new one. */
export function passFor(directory: LinkDirectory | undefined, firstCounter: number): number {
  const earlier = directory?.passes.filter(([, lastCounter]) => lastCounter < firstCounter) ?? [];
  return earlier.sort((left, right) => right[1] - left[1])[0]?.[0] ?? directory?.index ?? 0;
}

type LinkRecord = Pick<CommittedRecord, 'index' | 'payload'>;

export function directoryAfter(directory: LinkDirectory | undefined, record: LinkRecord): LinkDirectory {
  const { pass, lastCounter, passedBy } = linkHeaderOf(record.payload);
  const others = directory?.passes.filter(([each]) => each !== pass) ?? [];
  return {
    index: record.index,
    extents: withLinkExtent(directory?.extents, linkExtentOf(record)),
    passes: [...others.slice(1 - LIMITS.linkPasses), [pass, lastCounter]],
    ...(passedBy === 'nobody' && { revisedIndex: revisedIndexOf(directory) }),
  };
}

export function revisedIndexOf(directory: LinkDirectory | undefined): number {
  return directory?.revisedIndex ?? directory?.index ?? 0;
}

/** Describes a link record, together with the `earlier` ones. */
export function linkExtentOf({ index, payload }: LinkRecord, earlier?: LinkExtent): LinkExtent {
  const { firstCounter, lastCounter, events } = linkHeaderOf(payload);
  const own = { firstIndex: index, lastIndex: index, firstCounter, lastCounter, events };
  return earlier === undefined ? own : joined(earlier, own);
}

/** Appends an extent. If the list is full, it joins the two neighbors with the fewest events. */
export function withLinkExtent(earlier: readonly LinkExtent[] | undefined, extent: LinkExtent): LinkExtent[] {
  const extents = [...(earlier ?? []), extent];
  if (extents.length <= LIMITS.linkExtents) return extents;
  const pairs = extents.slice(1).map((later, at) => joined(extents[at] ?? later, later));
  const smallest = pairs.reduce((least, pair) => (pair.events < least.events ? pair : least));
  return extents.toSpliced(pairs.indexOf(smallest), 2, smallest);
}

/** Whether the records after the index `after`, up to `last`, may hold a link of one of these events. */
export function mayHoldLinks(
  extents: readonly LinkExtent[] | undefined,
  events: CounterSet,
  after: number,
  last: number,
): boolean {
  return (extents ?? []).some(
    (each) => each.lastIndex > after && each.firstIndex <= last && events.overlaps(each.firstCounter, each.lastCounter),
  );
}

function joined(earlier: LinkExtent, later: LinkExtent): LinkExtent {
  return {
    firstIndex: Math.min(earlier.firstIndex, later.firstIndex),
    lastIndex: later.lastIndex,
    firstCounter: Math.min(earlier.firstCounter, later.firstCounter),
    lastCounter: Math.max(earlier.lastCounter, later.lastCounter),
    events: earlier.events + later.events,
  };
}

export interface LinkCommand extends Command {
  readonly kind: 'tag-links';
  /** The stream's `revisionIndex` when the events were read. */
  readonly basis: LogIndex;
  /** The tags that the events did not have before. */
  readonly newTags: readonly string[];
  readonly payload: Uint8Array;
}

export function linkCommand(actor: ActorId, content: Pick<LinkCommand, 'basis' | 'newTags' | 'payload'>): LinkCommand {
  return { kind: 'tag-links', actor, payloadBytes: content.payload.byteLength, eventCount: 0, ...content };
}
