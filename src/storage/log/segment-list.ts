import { assert, FlotillaError, firstWhere, type LogIndex, present } from '../../base/index.js';
import type { LogTail } from '../../wire/index.js';
import type { DatabaseSettings, Segment } from '../segment/index.js';

/** The segments of one log, oldest first: there is always one, and they continue one another. */
export class SegmentList {
  private segments: Segment[];

  constructor(segments: readonly Segment[]) {
    assert(segments.length > 0, 'a log must have at least one segment');
    this.segments = [...segments];
  }

  get all(): readonly Segment[] {
    return this.segments;
  }

  get oldest(): Segment {
    return present(this.segments[0], 'a log must have at least one segment');
  }

  get youngest(): Segment {
    return present(this.segments.at(-1), 'a log must have at least one segment');
  }

  /** The segment in which a record stands, or will. */
  holding(index: LogIndex): Segment {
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

  /** The last segment for which `holds`, which is true for the first ones and false from some on. */
  lastWhere(holds: (segment: Segment) => boolean): Segment | undefined {
    return this.segments[firstWhere(this.segments, (segment) => !holds(segment)) - 1];
  }

  /** Undefined behind the youngest, and for one that is not in this list any more. */
  following(segment: Segment): Segment | undefined {
    const position = this.segments.indexOf(segment);
    return position === -1 ? undefined : this.segments[position + 1];
  }

  includes(segment: Segment): boolean {
    return this.segments.includes(segment);
  }

  push(segment: Segment): void {
    this.segments.push(segment);
  }

  /** Takes the youngest out, which is not the only one. */
  pop(): Segment {
    assert(this.segments.length > 1, 'a log must have at least one segment');
    return present(this.segments.pop(), 'no segment to remove');
  }

  /** Takes those before the one that begins after record `through` out, and returns them, oldest first. */
  cut(through: LogIndex): Segment[] {
    return this.segments.splice(0, this.segments.indexOf(this.beginningAfter(through)));
  }

  replace(segment: Segment, by: Segment): void {
    this.segments = this.segments.map((each) => (each === segment ? by : each));
  }

  replaceAll(segment: Segment): void {
    this.segments = [segment];
  }
}

/** What is asked for stands before the log's begin. */
export function givenUp(index: LogIndex, before: LogTail): FlotillaError {
  return new FlotillaError(
    'POSITION_REMOVED',
    `record ${index} was deleted; the log begins with record ${before.index + 1}`,
  );
}

/**
 * Keeps apart the actions on a log's segments: reading them, writing beside their records, and removing or replacing
 * them.
 */
export class RemovalBarrier {
  /** Removals so far: a read that one of them overtook is done again. */
  private count = 0;
  private last: Promise<void> = Promise.resolve();

  /** Removes segments: one such call at a time. */
  async run(remove: () => Promise<void>): Promise<void> {
    const removal = this.last.then(() => {
      this.count++;
      return remove();
    });
    // Readers only wait for its end; the failure is the writer's.
    this.last = removal.catch(() => undefined);
    await removal;
  }

  /** Reads, beside other reads. */
  async beside<Result>(read: () => Promise<Result>): Promise<Result> {
    for (;;) {
      await this.last;
      const { count } = this;
      try {
        return await read();
      } catch (error) {
        if (count === this.count) throw error;
      }
    }
  }

  /**
   * Writes into segments' directories. What a removal overtook is written again: it may have gone into one that was
   * replaced.
   */
  async undisturbed(write: () => Promise<void>): Promise<void> {
    for (let written = -1; written !== this.count; ) {
      await this.beside(async () => {
        written = this.count;
        await write();
      });
    }
  }
}

/** What the parts of one log share. */
export interface LogParts {
  /** Where the log's segments are. */
  readonly path: string;
  readonly segments: SegmentList;
  readonly removals: RemovalBarrier;
  readonly settings: DatabaseSettings;
}
