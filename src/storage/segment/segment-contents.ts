import { type Counter, firstWhere, type LogIndex, type Term } from '../../base/index.ts';
import {
  decodeMembership,
  type IndexedMembership,
  type LogRecord,
  type LogTail,
  tailAfter,
} from '../../codecs/index.ts';
import type { TermStart } from '../../raft/index.ts';
import { mayQuoteEvents } from '../../stream/index.ts';

/** A sparse index entry, from which a search by counter, time or size starts. */
export interface Landmark {
  readonly index: LogIndex;
  readonly firstCounter: Counter;
  /** Log time in UTC milliseconds. */
  readonly timeMs: number;
  /** The total size of the segment's event records before this record. */
  readonly eventBytes: number;
}

/** The spacing of landmarks, chosen so that one short read finds a record. */
const LANDMARK_SPACING_BYTES = 64 * 1024;
/** Reading more records one by one would take longer than reading the segment. */
const QUOTING_MAX = 128;

/** A summary of a segment's records, as stored in its footer. */
export interface ContentsSummary {
  readonly tail: LogTail;
  /** The total size of the records, including their envelopes. */
  readonly bytes: number;
  /** The total size of the event records. */
  readonly eventBytes: number;
  /** The terms that start in this segment. */
  readonly termStarts: readonly TermStart[];
  /** The configuration records in this segment. */
  readonly memberships: readonly IndexedMembership[];
  readonly landmarks: readonly Landmark[];
  /**
   * No record after this index satisfies `mayQuoteEvents`, so a purge need not search there. Absent in segments that
   * were sealed before release 0.5.0.
   */
  readonly quotingIndex?: number | undefined;
  /** All records that satisfy `mayQuoteEvents`, if they are few. It is not stored, so a restart loses it. */
  readonly quoting?: readonly LogIndex[] | undefined;
}

/** The term of a record in the segment that starts after `before`. */
export function termAt(index: number, before: LogTail, termStarts: readonly TermStart[]): Term {
  const last = termStarts.at(-1);
  if (last === undefined || last.index <= index) return (last ?? before).term;
  return (termStarts[firstWhere(termStarts, (start) => start.index > index) - 1] ?? before).term;
}

/** The running summary of a segment that is being written or scanned. */
export class SegmentContents implements ContentsSummary {
  tail: LogTail;
  /** Includes truncated records, because they still occupy LevelDB's write buffer. */
  bytes: number;
  /** After a truncation, this can be too low by up to the spacing between two landmarks. */
  eventBytes: number;
  readonly termStarts: TermStart[];
  readonly memberships: IndexedMembership[];
  readonly landmarks: Landmark[];
  quotingIndex: number;
  quoting: readonly LogIndex[] | undefined;
  private bytesSinceLandmark: number;

  constructor(summary: ContentsSummary) {
    const { tail, bytes, eventBytes, termStarts, memberships, landmarks } = summary;
    this.quotingIndex = summary.quotingIndex ?? tail.index;
    this.quoting = summary.quoting;
    this.tail = tail;
    this.bytes = bytes;
    this.eventBytes = eventBytes;
    this.termStarts = [...termStarts];
    this.memberships = [...memberships];
    this.landmarks = [...landmarks];
    // The distance from the last landmark is unknown, so make the next record a landmark.
    this.bytesSinceLandmark = LANDMARK_SPACING_BYTES;
  }

  /** Returns the summary of an empty segment that starts after `tail`. */
  static empty(tail: LogTail): SegmentContents {
    return new SegmentContents({
      tail,
      bytes: 0,
      eventBytes: 0,
      termStarts: [],
      memberships: [],
      landmarks: [],
      quotingIndex: 0,
      quoting: [],
    });
  }

  add(record: LogRecord): void {
    const { index, term, firstCounter, timeMs, bytes } = record;
    if (term > this.tail.term) this.termStarts.push({ term, index });
    if (record.kind === 'configuration') this.memberships.push({ index, membership: decodeMembership(record.payload) });
    if (this.bytesSinceLandmark >= LANDMARK_SPACING_BYTES) {
      this.landmarks.push({ index, firstCounter, timeMs, eventBytes: this.eventBytes });
      this.bytesSinceLandmark = 0;
    }
    this.bytesSinceLandmark += bytes.byteLength;
    this.bytes += bytes.byteLength;
    if (record.kind === 'events') this.eventBytes += bytes.byteLength;
    if (mayQuoteEvents(record)) {
      this.quotingIndex = index;
      this.quoting = this.quoting && this.quoting.length < QUOTING_MAX ? [...this.quoting, index] : undefined;
    }
    this.tail = tailAfter(record);
  }

  /** Drops the records after `tail`, which must be in this segment or immediately before it. */
  truncate(tail: LogTail): void {
    for (const list of [this.termStarts, this.memberships, this.landmarks]) {
      const keep = list.findIndex((item) => item.index > tail.index);
      if (keep !== -1) list.length = keep;
    }
    this.quoting = this.quoting?.filter((index) => index <= tail.index);
    this.bytesSinceLandmark = LANDMARK_SPACING_BYTES;
    this.eventBytes = this.landmarks.at(-1)?.eventBytes ?? 0;
    this.tail = tail;
  }
}
