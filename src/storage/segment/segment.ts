import {
  advanced,
  assert,
  type Counter,
  FlotillaError,
  firstWhere,
  type GroupId,
  type LogIndex,
  logIndex,
  messageOf,
  type TimeBound,
} from '../../base/index.js';
import { follows, type LogRecord, type LogTail, openRecord, tailAfter } from '../../wire/index.js';
import { type DatabaseEntry, lacksDescriptors, removeDirectories } from '../disk/index.js';
import type { PreparedSegment } from './prepared-segment.js';
import { type ContentsSummary, type Landmark, SegmentContents, termAt } from './segment-contents.js';
import { type DatabaseSettings, SegmentDatabase } from './segment-database.js';
import {
  databasePath,
  readFooter,
  removeFooter,
  type SegmentHeader,
  writeFooter,
  writeHeader,
} from './segment-files.js';

/** Something in a segment is not what was written there, or can't be read. */
export class SegmentDamage extends FlotillaError {
  readonly segment: Segment;

  constructor(segment: Segment, message: string, cause?: unknown) {
    super('DATA_LOSS', message, { cause });
    this.segment = segment;
  }
}

/** What stands before damage is given out; the next read then meets the damage at once. */
export function nothingBehind(records: readonly LogRecord[], error: unknown): [] {
  if (records.length > 0 && error instanceof SegmentDamage) return [];
  throw error;
}

/** What is known of a sealed segment without its footer, whose lists would fill the memory. */
type Sealed = Pick<ContentsSummary, 'tail' | 'bytes' | 'eventBytes' | 'termStarts'>;

/**
 * Consecutive records of one group's log, in a LevelDB of their own. The
 * youngest segment is open: it is written to, and what it holds is known from
 * reading it. The others are sealed: what they hold is known from their footer.
 */
export class Segment {
  readonly directory: string;
  readonly header: SegmentHeader;
  readonly database: SegmentDatabase;
  /** Corruption was found while it was open, so it is sealed early for repair. */
  awaitsSeal = false;
  private readonly disk: DatabaseSettings['disk'];
  private contents: SegmentContents | Sealed;
  /** The last records, where the database does not have them yet. */
  held: DatabaseEntry[] = [];

  private constructor(
    directory: string,
    header: SegmentHeader,
    database: SegmentDatabase,
    settings: DatabaseSettings,
    contents: Segment['contents'],
  ) {
    this.directory = directory;
    this.header = header;
    this.database = database;
    this.disk = settings.disk;
    this.contents = contents;
    this.requireThrough(contents.tail.index);
  }

  /** Writes the header, from which on the segment counts. */
  static async begin(prepared: PreparedSegment, header: Omit<SegmentHeader, 'sequence'>): Promise<Segment> {
    const { sequence, directory, database, settings } = prepared;
    const whole = { ...header, sequence };
    try {
      await writeHeader(settings.disk, directory, whole);
    } catch (error) {
      // Another attempt needs the lock of this database.
      await database.retire();
      throw error;
    }
    return new Segment(directory, whole, database, settings, SegmentContents.empty(header.before));
  }

  /** One that is there: sealed where what it holds is known. */
  static existing(directory: string, header: SegmentHeader, settings: DatabaseSettings, sealed?: Sealed): Segment {
    const database = new SegmentDatabase(databasePath(directory), settings, sealed === undefined);
    const contents = sealed === undefined ? SegmentContents.empty(header.before) : sealedOf(sealed);
    return new Segment(directory, header, database, settings, contents);
  }

  /** No record is added to it any more. */
  get isSealed(): boolean {
    return !(this.contents instanceof SegmentContents);
  }

  /** It is, or is about to be, no segment of the log any more; another may stand in its place. */
  get isRetired(): boolean {
    return this.database.isRetired;
  }

  get group(): GroupId {
    return this.header.group;
  }

  get before(): LogTail {
    return this.header.before;
  }

  get tail(): LogTail {
    return this.contents.tail;
  }

  get termStarts(): Sealed['termStarts'] {
    return this.contents.termStarts;
  }

  /** Bytes of records that were written to it. */
  get bytes(): number {
    return this.contents.bytes;
  }

  /** Size of its records with events. */
  get eventBytes(): number {
    return this.contents.eventBytes;
  }

  /** What it holds, while it is open. */
  get summary(): ContentsSummary {
    return this.open();
  }

  /**
   * One durable write: removes the records above `after`, then appends. `after`
   * is of this segment, or what stands before it. On failure nothing is known
   * of what became durable, and the segment must not be used again.
   */
  async write(after: LogTail, records: readonly LogRecord[]): Promise<void> {
    const contents = this.open();
    const last = contents.tail.index;
    const overwritten = after.index + records.length;
    assert(this.held.length === 0 || after.index === last, 'buffered records must be written before truncation');
    await this.database.write([...this.held, ...records], overwritten + 1, last);
    this.held = [];
    if (after.index < last) contents.truncate(after);
    for (const record of records) contents.add(record);
    this.requireThrough(contents.tail.index);
  }

  /** Appends records that are durable elsewhere. They stay in memory until the next write. */
  hold(records: readonly LogRecord[]): void {
    this.database.touch();
    for (const record of records) {
      this.open().add(record);
      this.held.push({ index: record.index, bytes: record.bytes });
    }
  }

  /**
   * Verified records `from`..`to` of this segment, as many as fit into `maxBytes` and stand before damage, at least
   * one.
   */
  async read(from: LogIndex, to: LogIndex, maxBytes: number): Promise<LogRecord[]> {
    assert(
      from > this.before.index && from <= to && to <= this.tail.index,
      `records ${from}..${to} are not in segment ${this.directory}`,
    );
    const records: LogRecord[] = [];
    let before = from === this.before.index + 1 ? this.before : undefined;
    try {
      for (let bytes = 0, next = from; next <= to && bytes < maxBytes; ) {
        for (const value of await this.fetch(next, to, maxBytes - bytes)) {
          const record = this.verify(next, value, before);
          bytes += value.byteLength;
          if (bytes > maxBytes && records.length > 0) return records;
          records.push(record);
          before = tailAfter(record);
          next = logIndex(next + 1);
        }
      }
    } catch (error) {
      return [...records, ...nothingBehind(records, error)];
    }
    return records;
  }

  /** Index of the events record that holds `counter`; undefined where it is not of this segment. */
  async indexOfCounter(counter: Counter): Promise<LogIndex | undefined> {
    // A record without events has the first counter of the record after it, so several may have the same.
    return this.search(
      ({ firstCounter }) => firstCounter > counter,
      ({ firstCounter, eventCount }) => firstCounter <= counter && counter < firstCounter + eventCount,
    );
  }

  /** Index of the first record at or behind a time; undefined where it is not of this segment. */
  async indexOfTime(isLate: TimeBound): Promise<LogIndex | undefined> {
    return this.search(isLate, isLate);
  }

  /**
   * Index of the first record before which at least so many bytes of this segment's records with events stand; else the
   * one after its last.
   */
  async indexAfterBytes(bytes: number): Promise<LogIndex> {
    const found = await this.search(
      ({ eventBytes }) => eventBytes >= bytes,
      (_, eventBytes) => eventBytes >= bytes,
    );
    return found ?? logIndex(this.tail.index + 1);
  }

  /** Estimates the size of its records up to `index`. Those without events are assumed to be spread evenly. */
  async bytesThrough(index: LogIndex): Promise<number> {
    const { landmarks } = this.contents instanceof SegmentContents ? this.contents : await this.footer();
    const eventBytes = landmarks.findLast((landmark) => landmark.index <= index + 1)?.eventBytes ?? 0;
    const share = (index - this.before.index) / (this.tail.index - this.before.index);
    return eventBytes + share * (this.bytes - this.eventBytes);
  }

  /**
   * The first record that is behind something, by counter, time or size, stands between the last landmark that is not
   * and the next one; the first record is a landmark. `isSought` is told how many bytes of records with events stand
   * before the record.
   */
  private async search(
    isBehind: (landmark: Landmark) => boolean,
    isSought: (record: LogRecord, eventBytes: number) => boolean,
  ): Promise<LogIndex | undefined> {
    const { landmarks, tail } = this.contents instanceof SegmentContents ? this.contents : await this.footer();
    const behind = firstWhere(landmarks, isBehind);
    const start = landmarks[Math.max(0, behind - 1)];
    if (start === undefined) return undefined;
    const to = landmarks[behind]?.index ?? tail.index;
    let { index: from, eventBytes } = start;
    while (from <= to) {
      const records = await this.read(from, to, SEARCH_BYTES);
      for (const record of records) {
        if (isSought(record, eventBytes)) return record.index;
        if (record.kind === 'events') eventBytes += record.bytes.byteLength;
      }
      from = advanced(from, logIndex(from + records.length), 'a search in a segment');
    }
    return undefined;
  }

  /**
   * Reads an open segment and verifies that its records form an unbroken chain from the header. Throws DATA_LOSS if
   * they do not. `knownEnd` is the last record known to have been written to it.
   */
  async scan(knownEnd: number, visit: (record: LogRecord) => void): Promise<void> {
    const contents = this.open();
    this.requireThrough(knownEnd);
    await this.guard(() =>
      this.database.use((database) =>
        database.scan((entries) => {
          for (const { index, bytes } of entries) {
            const expected = logIndex(contents.tail.index + 1);
            if (index !== expected) throw this.damage(expected, `it is missing; the next record is ${index}`);
            const record = this.verify(expected, bytes, contents.tail);
            contents.add(record);
            visit(record);
          }
        }),
      ),
    );
    this.requireThrough(contents.tail.index);
  }

  /** Writes the footer and stops taking records. */
  async seal(): Promise<void> {
    const contents = this.open();
    if (this.held.length > 0) await this.write(contents.tail, []);
    await writeFooter(this.disk, this.directory, contents);
    this.contents = sealedOf(contents);
    this.requireThrough(contents.tail.index);
    this.database.unpin();
  }

  /**
   * Turns the write-ahead log of a sealed segment into a table and closes LevelDB until the next read. Otherwise the
   * first reader would wait for that, half a second for 64 MiB, and hold all of it in memory a second time.
   */
  async settle(): Promise<void> {
    await this.guard(() => this.database.settle());
  }

  /** The youngest again, after those behind it were truncated. */
  async unseal(): Promise<void> {
    if (!this.isSealed) return;
    const footer = await this.footer();
    await removeFooter(this.disk, this.directory);
    this.contents = new SegmentContents(footer);
    this.database.pin();
  }

  /** Opens LevelDB before a reader needs it: recovering a segment that was never read takes half a second. */
  async warm(): Promise<void> {
    await this.guard(() => this.database.use(async () => undefined));
  }

  /** Its directory is about to go, or the log is closed: waits for its readers, and refuses new ones. */
  async retire(): Promise<void> {
    await this.database.retire();
  }

  /** Removes the directory, durably, after its readers have finished. */
  async remove(): Promise<void> {
    await this.retire();
    await removeDirectories(this.disk, this.directory);
  }

  private requireThrough(last: number): void {
    this.database.required = { first: this.before.index + 1, last };
  }

  private open(): SegmentContents {
    assert(this.contents instanceof SegmentContents, `${this.directory} is sealed`);
    return this.contents;
  }

  private async footer(): Promise<ContentsSummary> {
    const footer = await this.guard(() => readFooter(this.disk, this.directory));
    if (footer === undefined)
      throw new SegmentDamage(this, `group ${this.group}: the footer of ${this.directory} is gone`);
    return footer;
  }

  private async fetch(from: LogIndex, to: LogIndex, maxBytes: number): Promise<Uint8Array[]> {
    const firstHeld = this.held[0]?.index ?? Number.POSITIVE_INFINITY;
    if (from >= firstHeld) return this.held.slice(from - firstHeld, to - firstHeld + 1).map(({ bytes }) => bytes);
    const peeked = to - from < POINT_READ_RECORDS ? await this.database.peek(from) : undefined;
    if (peeked !== undefined) return [peeked];
    const readTo = (last: LogIndex): Promise<Uint8Array[]> =>
      this.guard(() => this.database.use((database) => database.read(from, last, maxBytes)));
    const values = await readTo(logIndex(Math.min(to, firstHeld - 1))).catch((error: unknown) => {
      // LevelDB reads ahead: what is damaged may stand behind a record that is sound.
      if (from === to || !(error instanceof SegmentDamage)) throw error;
      return readTo(from);
    });
    if (values.length === 0) throw this.damage(from, 'it is missing');
    return values;
  }

  /** The record at `index`, which continues `before` where that is known. */
  private verify(index: LogIndex, bytes: Uint8Array, before: LogTail | undefined): LogRecord {
    let record: LogRecord;
    try {
      record = openRecord(bytes);
    } catch (error) {
      if (error instanceof FlotillaError && error.code !== 'DATA_LOSS') throw error;
      throw this.damage(index, messageOf(error), error);
    }
    if (record.index !== index) throw this.damage(index, `found record ${record.index} instead`);
    if (before !== undefined && !follows(before, record))
      throw this.damage(index, 'it does not continue the record before it');
    // A database from before a truncation holds a valid chain of other records, and only their terms differ.
    if (this.isSealed && record.term !== termAt(index, this.before, this.termStarts))
      throw this.damage(index, `its term ${record.term} does not match the footer: the database is an outdated copy`);
    return record;
  }

  /** LevelDB says in its own words that it can't read. */
  private async guard<Result>(action: () => Promise<Result>): Promise<Result> {
    try {
      return await action();
    } catch (error) {
      if (error instanceof SegmentDamage || (error instanceof FlotillaError && error.code !== 'DATA_LOSS')) throw error;
      if (lacksDescriptors(error)) throw new FlotillaError('TOO_MANY_REQUESTS', messageOf(error), { cause: error });
      throw new SegmentDamage(this, `group ${this.group}: ${this.directory} can't be read: ${messageOf(error)}`, error);
    }
  }

  private damage(index: LogIndex, what: string, cause?: unknown): SegmentDamage {
    return new SegmentDamage(this, `group ${this.group}: record ${index} in ${this.directory}: ${what}`, cause);
  }
}

/** A read of up to this many records does not open a sealed segment's database. */
export const POINT_READ_RECORDS = 4;

function sealedOf({ tail, bytes, eventBytes, termStarts }: Sealed): Sealed {
  return { tail, bytes, eventBytes, termStarts };
}

/** A search reads this much at a time: what lies between two landmarks fits, unless one record is larger. */
const SEARCH_BYTES = 128 * 1024;
