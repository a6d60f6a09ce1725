import { SerialQueue } from '../../async/index.ts';
import { assert, FlotillaError, firstWhere, type LogIndex, present } from '../../base/index.ts';
import type { LogTail } from '../../codecs/index.ts';
import type { DatabaseSettings, Segment } from '../segment/index.ts';

/** The total size of some segments' records, and of their event records. */
type Sizes = Pick<Segment, 'bytes' | 'eventBytes'>;

const NO_SIZES: Sizes = { bytes: 0, eventBytes: 0 };

/**
 * The contiguous segments of one log, oldest first. The list is never empty. A log can have tens of thousands, so only
 * a removal or a replacement may visit them all.
 */
export class SegmentList {
  private segments: Segment[] = [];
  /** For each segment, the sizes of all earlier ones. They stay valid because only the newest segment changes. */
  private offsets: Sizes[] = [];

  constructor(segments: readonly Segment[]) {
    assert(segments.length > 0, 'a log must have at least one segment');
    this.resetTo(segments);
  }

  get all(): readonly Segment[] {
    return this.segments;
  }

  get oldest(): Segment {
    return present(this.segments[0], 'a log must have at least one segment');
  }

  get newest(): Segment {
    return present(this.segments.at(-1), 'a log must have at least one segment');
  }

  /** The total size of the records. */
  get bytes(): number {
    return this.sizes.bytes;
  }

  /**
   * Returns the segment in which the last `maxBytes` of event records start, and the size of its event records before
   * that point. Returns undefined if all event records fit.
   */
  startOfLast(maxBytes: number): { readonly segment: Segment; readonly excessBytes: number } | undefined {
    const excessBytes = this.sizes.eventBytes - maxBytes;
    const position = firstWhere(this.offsets, ({ eventBytes }) => eventBytes >= excessBytes) - 1;
    const segment = this.segments[position];
    const offset = this.offsets[position];
    return segment && offset && { segment, excessBytes: excessBytes - offset.eventBytes };
  }

  /** The size of the event records in a segment and all later ones. */
  eventBytesFrom(segment: Segment): number {
    const position = firstWhere(this.segments, ({ before }) => before.index >= segment.before.index);
    return this.sizes.eventBytes - (this.offsets[position]?.eventBytes ?? 0);
  }

  /** The segments that start after a record up to `index`, newest first. The list must not change meanwhile. */
  *backFrom(index: number): Generator<Segment> {
    for (let position = firstWhere(this.segments, ({ before }) => before.index > index) - 1; position >= 0; position--)
      yield present(this.segments[position], 'the list has changed');
  }

  /** Returns the segment that contains, or will contain, a record. */
  containing(index: LogIndex): Segment {
    return present(
      this.lastWhere(({ before }) => before.index < index),
      `record ${index} is before the start of the log`,
    );
  }

  beginningAfter(index: LogIndex): Segment {
    const segment = this.lastWhere(({ before }) => before.index <= index);
    assert(segment?.before.index === index, `no segment begins after record ${index}`);
    return segment;
  }

  /**
   * Returns the last segment that satisfies `holds`, which must be true for a prefix of the list and false after it.
   */
  lastWhere(holds: (segment: Segment) => boolean): Segment | undefined {
    return this.segments[firstWhere(this.segments, (segment) => !holds(segment)) - 1];
  }

  /** Returns the next segment, or undefined if `segment` is the last or is no longer in the list. */
  following(segment: Segment): Segment | undefined {
    const position = this.positionOf(segment);
    return position === -1 ? undefined : this.segments[position + 1];
  }

  includes(segment: Segment): boolean {
    return this.positionOf(segment) !== -1;
  }

  push(segment: Segment): void {
    this.offsets.push(this.sizes);
    this.segments.push(segment);
  }

  /** Removes and returns the last segment, which must not be the only one. */
  pop(): Segment {
    assert(this.segments.length > 1, 'a log must have at least one segment');
    this.offsets.pop();
    return present(this.segments.pop(), 'no segment to remove');
  }

  /** Removes and returns the segments before the one that starts after record `through`, oldest first. */
  cut(through: LogIndex): Segment[] {
    const removed = this.segments.splice(0, this.positionOf(this.beginningAfter(through)));
    this.resetTo(this.segments);
    return removed;
  }

  /** `by` also takes the place of the `merged` segments, which follow `segment`. */
  replace(segment: Segment, by: Segment, merged: readonly Segment[] = []): void {
    this.resetTo(this.segments.filter((each) => !merged.includes(each)).map((each) => (each === segment ? by : each)));
  }

  replaceAll(segment: Segment): void {
    this.resetTo([segment]);
  }

  private resetTo(segments: readonly Segment[]): void {
    this.segments = [];
    this.offsets = [];
    for (const segment of segments) this.push(segment);
  }

  private get sizes(): Sizes {
    const earlier = this.offsets.at(-1) ?? NO_SIZES;
    const newest = this.segments.at(-1) ?? NO_SIZES;
    return { bytes: earlier.bytes + newest.bytes, eventBytes: earlier.eventBytes + newest.eventBytes };
  }

  /** Returns -1 if the segment is not in the list. */
  private positionOf(segment: Segment): number {
    const { index } = segment.before;
    return this.segments.indexOf(
      segment,
      firstWhere(this.segments, ({ before }) => before.index >= index),
    );
  }
}

/** Returns the error for a record before the start of the log. */
export function positionRemovedError(index: LogIndex, before: LogTail): FlotillaError {
  return new FlotillaError(
    'POSITION_REMOVED',
    `record ${index} was deleted; the log begins with record ${before.index + 1}`,
  );
}

/** Coordinates the removal and replacement of segments with concurrent reads and metadata writes. */
export class RemovalBarrier {
  /** The number of removals so far. A failed read is retried if this changed while it ran. */
  private count = 0;
  private readonly queue = new SerialQueue();

  /** Runs a removal. Removals are serialized. */
  async run(remove: () => Promise<void>): Promise<void> {
    await this.queue.run(() => {
      this.count++;
      return remove();
    });
  }

  /** Runs a read, concurrently with other reads. Retries it if it fails during a removal. */
  async runRead<Result>(read: () => Promise<Result>): Promise<Result> {
    for (;;) {
      await this.queue.settled;
      const { count } = this;
      try {
        return await read();
      } catch (error) {
        if (count === this.count) throw error;
      }
    }
  }

  /**
   * Runs a write into a segment's directory. Repeats it if a removal overlapped it, because the directory may have been
   * replaced.
   */
  async runWrite(write: () => Promise<void>): Promise<void> {
    for (let written = -1; written !== this.count;) {
      await this.runRead(async () => {
        written = this.count;
        await write();
      });
    }
  }
}

/** State shared by the components of one log. */
export interface LogParts {
  /** The directory that contains the segments. */
  readonly path: string;
  readonly segments: SegmentList;
  readonly removals: RemovalBarrier;
  readonly settings: DatabaseSettings;
}
