import { type Counter, firstWhere, type LogIndex, type Term } from '../../base/index.js';
import type { TermStart } from '../../raft/index.js';
import { decodeMembership, type IndexedMembership, type LogRecord, type LogTail, tailAfter } from '../../wire/index.js';

/** A record that a search by counter or by time can start from. */
export interface Landmark {
  readonly index: LogIndex;
  readonly firstCounter: Counter;
  /** Log time, UTC milliseconds. */
  readonly timeMs: number;
  /** Bytes of the segment's records with events that stand before it. */
  readonly eventBytes: number;
}

/** At most this many bytes of records lie between two landmarks: one short read finds a record. */
const LANDMARK_SPACING_BYTES = 64 * 1024;

/** What is known of a segment's records without reading them; its footer holds exactly this. */
export interface ContentsSummary {
  readonly tail: LogTail;
  /** Size of the records, envelopes included. */
  readonly bytes: number;
  /** Size of the records with events. */
  readonly eventBytes: number;
  /** Terms that begin in this segment. */
  readonly termStarts: readonly TermStart[];
  /** Configurations set in this segment. */
  readonly memberships: readonly IndexedMembership[];
  readonly landmarks: readonly Landmark[];
}

/** The term of a record in the segment that starts after `before`. */
export function termAt(index: number, before: LogTail, termStarts: readonly TermStart[]): Term {
  return (termStarts[firstWhere(termStarts, (start) => start.index > index) - 1] ?? before).term;
}

/** The running summary of a segment that is being written or scanned. */
export class SegmentContents implements ContentsSummary {
  tail: LogTail;
  /** Those of truncated records included: they still fill LevelDB's write buffer. */
  bytes: number;
  /** After a truncation too small, at most by what lies between two landmarks. */
  eventBytes: number;
  readonly termStarts: TermStart[];
  readonly memberships: IndexedMembership[];
  readonly landmarks: Landmark[];
  private bytesSinceLandmark: number;

  constructor({ tail, bytes, eventBytes, termStarts, memberships, landmarks }: ContentsSummary) {
    this.tail = tail;
    this.bytes = bytes;
    this.eventBytes = eventBytes;
    this.termStarts = [...termStarts];
    this.memberships = [...memberships];
    this.landmarks = [...landmarks];
    // Where the last landmark stands in bytes is not known any more: the next record becomes one.
    this.bytesSinceLandmark = LANDMARK_SPACING_BYTES;
  }

  /** The contents of a segment without records that follows a log with this tail. */
  static empty(tail: LogTail): SegmentContents {
    return new SegmentContents({ tail, bytes: 0, eventBytes: 0, termStarts: [], memberships: [], landmarks: [] });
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
    this.tail = tailAfter(record);
  }

  /** Forgets what stands above `tail`, which is of this segment or right before it. */
  truncate(tail: LogTail): void {
    for (const list of [this.termStarts, this.memberships, this.landmarks]) {
      const keep = list.findIndex((item) => item.index > tail.index);
      if (keep !== -1) list.length = keep;
    }
    this.bytesSinceLandmark = LANDMARK_SPACING_BYTES;
    this.eventBytes = this.landmarks.at(-1)?.eventBytes ?? 0;
    this.tail = tail;
  }
}
