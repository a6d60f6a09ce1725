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
} from '../../base/index.ts';
import { follows, type LogRecord, type LogTail, openRecord, tailAfter } from '../../codecs/index.ts';
import { type DatabaseEntry, lacksDescriptors, removeDirectories } from '../disk/index.ts';
import type { PreparedSegment } from './prepared-segment.ts';
import { type ContentsSummary, type Landmark, SegmentContents, termAt } from './segment-contents.ts';
import { type DatabaseSettings, SegmentDatabase } from './segment-database.ts';
import {
  databasePath,
  readFooter,
  removeFooter,
  type SegmentHeader,
  writeFooter,
  writeHeader,
} from './segment-files.ts';

/** Reports corrupt or unreadable data in a segment. */
export class CorruptSegmentError extends FlotillaError {
  readonly segment: Segment;

  constructor(segment: Segment, message: string, cause?: unknown) {
    super('DATA_LOSS', message, { cause });
    this.segment = segment;
  }
}

/**
 * Suppresses a corruption error if some records were already read, so that they can be returned. The next read then
 * starts at the corruption and fails immediately.
 */
export function stopAtCorruption(records: readonly LogRecord[], error: unknown): [] {
  if (records.length > 0 && error instanceof CorruptSegmentError) return [];
  throw error;
}

/** The part of a sealed segment's summary that stays in memory. The footer's other lists would use too much memory. */
type Sealed = Pick<ContentsSummary, 'tail' | 'bytes' | 'eventBytes' | 'termStarts' | 'quotingIndex' | 'quoting'>;

/**
 * Consecutive records of a Raft group's log, stored in a separate LevelDB. The last segment is open for writes, and its
 * summary comes from reading its records. The others are sealed, and their summary comes from their footer.
 */
export class Segment {
  readonly directory: string;
  readonly header: SegmentHeader;
  readonly database: SegmentDatabase;
  /** Set if corruption was found in the open segment, which must then be sealed early for repair. */
  awaitsSeal = false;
  private readonly disk: DatabaseSettings['disk'];
  private contents: SegmentContents | Sealed;
  /** The latest records, if they are in the journal but not in the database yet. */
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

  /** Writes the header, which makes a prepared segment part of the log. */
  static async begin(prepared: PreparedSegment, header: Omit<SegmentHeader, 'sequence'>): Promise<Segment> {
    const { sequence, directory, database, settings } = prepared;
    const whole = { ...header, sequence };
    try {
      await writeHeader(settings.disk, directory, whole);
    } catch (error) {
      // Close the database, because a retry needs its lock.
      await database.retire();
      throw error;
    }
    return new Segment(directory, whole, database, settings, SegmentContents.empty(header.before));
  }

  /** Returns an existing segment. It is sealed if the `sealed` summary is given. */
  static existing(directory: string, header: SegmentHeader, settings: DatabaseSettings, sealed?: Sealed): Segment {
    const database = new SegmentDatabase(databasePath(directory), settings, sealed === undefined);
    const contents = sealed === undefined ? SegmentContents.empty(header.before) : sealedOf(sealed);
    return new Segment(directory, header, database, settings, contents);
  }

  /** Whether the segment accepts no more records. */
  get isSealed(): boolean {
    return !(this.contents instanceof SegmentContents);
  }

  /** Whether the segment has been, or is about to be, removed from the log or replaced. */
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

  /** See `ContentsSummary.quotingIndex`. */
  get quotingIndex(): number {
    return this.contents.quotingIndex ?? this.tail.index;
  }

  /** See `ContentsSummary.quoting`. */
  get quoting(): Sealed['quoting'] {
    return this.contents.quoting;
  }

  /** The total size of the records written to the segment. */
  get bytes(): number {
    return this.contents.bytes;
  }

  /** The total size of the segment's event records. */
  get eventBytes(): number {
    return this.contents.eventBytes;
  }

  /** The summary of the records. The segment must not be sealed. */
  get summary(): ContentsSummary {
    return this.open();
  }

  /**
   * Removes the records after `after` and appends `records`, in one durable write. `after` must be in this segment or
   * immediately before it. After a failure, the state on disk is unknown and the segment must not be used again.
   */
  async write(after: LogTail, records: readonly LogRecord[]): Promise<void> {
    const contents = this.open();
    const last = contents.tail.index;
    const overwritten = after.index + records.length;
    assert(this.held.length === 0 || after.index === last, 'buffered records must be written before truncation');
    await this.database.write(this.held.length === 0 ? records : [...this.held, ...records], overwritten + 1, last);
    this.held = [];
    if (after.index < last) contents.truncate(after);
    for (const record of records) contents.add(record);
    this.requireThrough(contents.tail.index);
  }

  /** Appends records that are already durable in the journal. They stay in memory until the next write. */
  hold(records: readonly LogRecord[]): void {
    this.database.touch();
    for (const record of records) {
      this.open().add(record);
      this.held.push({ index: record.index, bytes: record.bytes });
    }
  }

  /**
   * Reads and verifies the records `from`..`to`. Stops at `maxBytes` or before a corrupt record, but returns at least
   * one record or throws.
   */
  async read(from: LogIndex, to: LogIndex, maxBytes: number): Promise<LogRecord[]> {
    assert(
      from > this.before.index && from <= to && to <= this.tail.index,
      `records ${from}..${to} are not in segment ${this.directory}`,
    );
    const records: LogRecord[] = [];
    let before = from === this.before.index + 1 ? this.before : undefined;
    try {
      for (let bytes = 0, next = from; next <= to && bytes < maxBytes;) {
        for (const value of await this.fetch(next, to, maxBytes - bytes)) {
          const record = this.verify(next, value, before);
          bytes += value.length;
          if (bytes > maxBytes && records.length > 0) return records;
          records.push(record);
          before = tailAfter(record);
          next = logIndex(next + 1);
        }
      }
    } catch (error) {
      return [...records, ...stopAtCorruption(records, error)];
    }
    return records;
  }

  /** Returns the index of the event record that contains `counter`, or undefined if it is not in this segment. */
  async indexOfCounter(counter: Counter): Promise<LogIndex | undefined> {
    // A record without events has the same first counter as the next record, so first counters are not unique.
    return this.search(
      ({ firstCounter }) => firstCounter > counter,
      ({ firstCounter, eventCount }) => firstCounter <= counter && counter < firstCounter + eventCount,
    );
  }

  /** Returns the index of the first record at or after a time, or undefined if it is not in this segment. */
  async indexOfTime(isLate: TimeBound): Promise<LogIndex | undefined> {
    return this.search(isLate, isLate);
  }

  /**
   * Returns the index of the first record that is preceded by at least `bytes` of event records in this segment. If
   * there is none, returns the index after the segment's last record.
   */
  async indexAfterBytes(bytes: number): Promise<LogIndex> {
    const found = await this.search(
      ({ eventBytes }) => eventBytes >= bytes,
      (_, eventBytes) => eventBytes >= bytes,
    );
    return found ?? logIndex(this.tail.index + 1);
  }

  /** The size of this segment's event records before one of its records. */
  async eventBytesBefore(index: LogIndex): Promise<number> {
    let bytes = 0;
    await this.search(
      (landmark) => landmark.index > index,
      (record, eventBytes) => {
        bytes = eventBytes;
        return record.index >= index;
      },
    );
    return bytes;
  }

  /** Estimates the size of the records up to `index`. Assumes that records without events are spread evenly. */
  async bytesThrough(index: LogIndex): Promise<number> {
    const { landmarks } = this.contents instanceof SegmentContents ? this.contents : await this.footer();
    const eventBytes = landmarks.findLast((landmark) => landmark.index <= index + 1)?.eventBytes ?? 0;
    const share = (index - this.before.index) / (this.tail.index - this.before.index);
    return eventBytes + share * (this.bytes - this.eventBytes);
  }

  /**
   * Finds the first record that satisfies `isSought`, using the landmarks (the segment's sparse index). The record lies
   * between the first landmark that satisfies `isBehind` and the previous landmark. The segment's first record is
   * always a landmark. `isSought` also receives the total size of the event records before the record.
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
            if (index !== expected) throw this.corruptionError(expected, `it is missing; the next record is ${index}`);
            const record = this.verify(expected, bytes, contents.tail);
            contents.add(record);
            visit(record);
          }
        }),
      ),
    );
    this.requireThrough(contents.tail.index);
  }

  /** Writes the footer and stops accepting records. */
  async seal(): Promise<void> {
    const contents = this.open();
    if (this.held.length > 0) await this.write(contents.tail, []);
    await writeFooter(this.disk, this.directory, contents);
    this.contents = sealedOf(contents);
    this.requireThrough(contents.tail.index);
    this.database.unpin();
  }

  /**
   * Flushes a sealed segment's write-ahead log to a table, and closes LevelDB until the next read. Otherwise the first
   * reader would wait for that, about half a second for 64 MiB, and hold a second copy in memory.
   */
  async settle(): Promise<void> {
    await this.guard(() => this.database.settle());
  }

  /** Makes the segment writable again, after a truncation has removed all later segments. */
  async unseal(): Promise<void> {
    if (!this.isSealed) return;
    const footer = await this.footer();
    await removeFooter(this.disk, this.directory);
    this.contents = new SegmentContents(footer);
    this.database.pin();
  }

  /**
   * Closes the segment permanently, before its directory is removed or when the log closes. Waits for current readers
   * and rejects new ones.
   */
  async retire(): Promise<void> {
    await this.database.retire();
  }

  /** Durably removes the directory after its readers have finished. */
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
      throw new CorruptSegmentError(this, `group ${this.group}: the footer of ${this.directory} is gone`);
    return footer;
  }

  private async fetch(from: LogIndex, to: LogIndex, maxBytes: number): Promise<Uint8Array[]> {
    const firstHeld = this.held[0]?.index ?? Number.POSITIVE_INFINITY;
    if (from >= firstHeld) return this.held.slice(from - firstHeld, to - firstHeld + 1).map(({ bytes }) => bytes);
    // Do not await anything before using an open database, so that a removal waits for this read.
    const peeked = this.database.isOpen ? [] : await this.database.peek((reader) => reader.read?.(from, to, maxBytes));
    if (peeked !== undefined && peeked.length > 0) return peeked;
    const readTo = (last: LogIndex): Promise<Uint8Array[]> =>
      this.guard(() => this.database.use((database) => database.read(from, last, maxBytes)));
    const values = await readTo(logIndex(Math.min(to, firstHeld - 1))).catch((error: unknown) => {
      // LevelDB reads ahead, so the corruption may be after the first record. Retry with that record alone.
      if (from === to || !(error instanceof CorruptSegmentError)) throw error;
      return readTo(from);
    });
    if (values.length === 0) throw this.corruptionError(from, 'it is missing');
    return values;
  }

  /** Decodes and verifies the record at `index`. If `before` is given, the record must continue it. */
  private verify(index: LogIndex, bytes: Uint8Array, before: LogTail | undefined): LogRecord {
    let record: LogRecord;
    try {
      record = openRecord(bytes);
    } catch (error) {
      if (error instanceof FlotillaError && error.code !== 'DATA_LOSS') throw error;
      throw this.corruptionError(index, messageOf(error), error);
    }
    if (record.index !== index) throw this.corruptionError(index, `found record ${record.index} instead`);
    if (before !== undefined && !follows(before, record))
      throw this.corruptionError(index, 'it does not continue the record before it');
    // A copy of the database from before a truncation holds different records with a valid checksum chain. Only their
    // terms reveal that they are outdated.
    if (this.isSealed && record.term !== termAt(index, this.before, this.termStarts))
      throw this.corruptionError(
        index,
        `its term ${record.term} does not match the footer: the database is an outdated copy`,
      );
    return record;
  }

  /** Runs `action` and converts LevelDB's read errors to corruption errors for this segment. */
  private async guard<Result>(action: () => Promise<Result>): Promise<Result> {
    try {
      return await action();
    } catch (error) {
      if (error instanceof CorruptSegmentError || (error instanceof FlotillaError && error.code !== 'DATA_LOSS'))
        throw error;
      if (lacksDescriptors(error)) throw new FlotillaError('TOO_MANY_REQUESTS', messageOf(error), { cause: error });
      throw new CorruptSegmentError(
        this,
        `group ${this.group}: ${this.directory} can't be read: ${messageOf(error)}`,
        error,
      );
    }
  }

  private corruptionError(index: LogIndex, what: string, cause?: unknown): CorruptSegmentError {
    return new CorruptSegmentError(this, `group ${this.group}: record ${index} in ${this.directory}: ${what}`, cause);
  }
}

function sealedOf({ tail, bytes, eventBytes, termStarts, quotingIndex, quoting }: Sealed): Sealed {
  return { tail, bytes, eventBytes, termStarts, quotingIndex, quoting };
}

/** The read size of a search. It covers the records between two landmarks, unless one record is larger. */
const SEARCH_BYTES = 128 * 1024;
