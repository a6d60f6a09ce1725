import { assert, type Counter, FlotillaError, type LogIndex, logIndex, type TimeBound } from '../../base/index.js';
import type { RecoveredGroup } from '../../raft-group/index.js';
import type { StreamLog } from '../../stream/index.js';
import { type Checkpoint, type LogPlace, type LogRecord, type LogTail, placeOf } from '../../wire/index.js';
import type { TwoSlotFile } from '../disk/index.js';
import type { StoredIndexFolder } from '../index-files/index.js';
import type { DatabaseSettings } from '../segment/index.js';
import type { HardStateFile } from './hard-state-file.js';
import type { Marker } from './log-recovery.js';
import { MarkerFile } from './marker-file.js';
import type { SegmentedLog } from './segmented-log.js';
import type { Tombstone } from './tombstones.js';
import type { GroupWrite } from './write-queue.js';

/**
 * One group on disk: its hard state, its log and the marker that watches over
 * it. One write at a time; reads go on beside it.
 */
export class GroupStore implements StreamLog {
  readonly recovered: RecoveredGroup;
  private readonly hardState: HardStateFile;
  private readonly marker: MarkerFile<Marker>;
  readonly log: SegmentedLog;
  readonly indexFolder: StoredIndexFolder;
  private committed: LogIndex;
  /** The log begins after this record. */
  private begin: LogIndex;
  /** The log ends with records that only the journal has on disk, and the marker does not know of them. */
  private isHolding = false;

  constructor(
    files: {
      recovered: RecoveredGroup;
      hardState: HardStateFile;
      marker: TwoSlotFile<Marker>;
      log: SegmentedLog;
      indexFolder: StoredIndexFolder;
    },
    settings: Pick<DatabaseSettings, 'clock' | 'onFailure'>,
  ) {
    this.recovered = files.recovered;
    this.hardState = files.hardState;
    this.marker = new MarkerFile(files.marker, settings);
    this.log = files.log;
    this.indexFolder = files.indexFolder;
    this.committed = files.recovered.commitIndex;
    this.begin = files.recovered.begin.index;
  }

  /** What has to outlive this replica. */
  get tombstone(): Tombstone {
    const lastEntry = { lastIndex: this.log.tail.index, lastTerm: this.log.tail.term };
    return { incarnation: this.recovered.incarnation, hardState: this.hardState.current, lastEntry };
  }

  /** Nothing was ever written to it. */
  get untouched(): boolean {
    return this.log.tail.index === 0 && this.hardState.current.term === 0;
  }

  /**
   * Resolves when everything is durable. The order is what a crash may find:
   *
   * 1. the lowered marker, before anything that it vouches for is removed;
   * 2. the hard state, because a log with a later term than its hard state is
   *    damage, while a term or a vote ahead of the log is harmless;
   * 3. checkpoints, of what was committed before this write;
   * 4. the log: a snapshot in place of it (see segment-swap.ts), then records;
   * 5. the marker, noted before the callers hear of it;
   * 6. the log's begin, in the marker before the segments below it go.
   */
  async write({ snapshot, truncateAfter, records, hardState, cutThrough, checkpoints }: GroupWrite): Promise<void> {
    const truncated =
      truncateAfter !== undefined && truncateAfter < this.log.tail.index
        ? await this.lowerMarker(truncateAfter)
        : undefined;
    if (hardState !== undefined) await this.hardState.write(hardState);
    for (const checkpoint of checkpoints) await this.log.checkpoints.add(checkpoint);
    if (snapshot !== undefined) await this.replaceLog(snapshot);
    if (truncated !== undefined || records.length > 0 || this.isHolding) await this.writeLog(truncated, records);
    if (cutThrough !== undefined && cutThrough > this.begin) await this.cut(cutThrough);
  }

  /** Whether the write appends records, and does nothing else. */
  onlyAppends({ snapshot, truncateAfter, records, hardState, cutThrough, checkpoints }: GroupWrite): boolean {
    const isPromised = hardState === undefined || this.hardState.holds(hardState);
    const removes = snapshot !== undefined || truncateAfter !== undefined || cutThrough !== undefined;
    return records.length > 0 && isPromised && !removes && checkpoints.length === 0;
  }

  /** Asserts that these records may be appended. */
  requireNext(records: readonly LogRecord[]): void {
    this.requireTermKnown(records);
    this.log.requireFollowing(this.log.tail, records);
  }

  /** Appends records that are durable in the journal. They reach the segment with the next write, or {@link flush}. */
  hold(records: readonly LogRecord[]): void {
    this.log.hold(records);
    this.isHolding = true;
  }

  /** Resolves when the log needs the journal no more. */
  async flush(): Promise<void> {
    if (this.isHolding) await this.writeLog(undefined, []);
  }

  private async writeLog(truncated: LogTail | undefined, records: readonly LogRecord[]): Promise<void> {
    this.requireTermKnown(records);
    await (truncated === undefined ? this.log.append(records) : this.log.truncate(truncated, records));
    this.isHolding = false;
    this.marker.note(this.markerAt(this.log.tail));
  }

  private requireTermKnown(records: readonly LogRecord[]): void {
    const last = records.at(-1);
    assert(
      last === undefined || last.term <= this.hardState.current.term,
      `record ${last?.index} has a later term than the hard state`,
    );
  }

  private async replaceLog(checkpoint: Checkpoint): Promise<void> {
    const { before, incarnation } = checkpoint;
    assert(
      before.index > this.committed,
      `a snapshot of ${before.index} can't replace what is committed, up to ${this.committed}`,
    );
    assert(
      before.term <= this.hardState.current.term,
      `the snapshot of ${before.index} has a later term than the hard state`,
    );
    if (incarnation !== this.recovered.incarnation) {
      throw new FlotillaError(
        'FOREIGN_NODE',
        `the leader's log has the incarnation ${incarnation}, this node's ${this.recovered.incarnation}`,
      );
    }
    const staged = await this.log.stage(checkpoint);
    await this.marker.writeBoth({ ...this.markerAt(before), commitIndex: before.index, beginIndex: before.index });
    await this.log.swap(staged);
    // Not before: what the old log holds behind what was committed in it may be another history, and readers would be
    // given that.
    this.committed = before.index;
    this.begin = before.index;
  }

  private async cut(through: LogIndex): Promise<void> {
    assert(through <= this.committed, `record ${through} is not known to be committed and can't be given up`);
    this.begin = through;
    await this.marker.writeBoth(this.markerAt(this.log.tail));
    await this.log.cut(through);
  }

  read(from: LogIndex, to: LogIndex, maxBytes: number): Promise<LogRecord[]> {
    return this.log.read(from, to, maxBytes);
  }

  indexOfCounter(counter: Counter): Promise<LogIndex | undefined> {
    return this.log.indexOfCounter(counter);
  }

  indexOfTime(isLate: TimeBound): Promise<LogIndex | undefined> {
    return this.log.indexOfTime(isLate);
  }

  cutPoint(index: LogIndex): LogIndex {
    return this.log.checkpoints.cutPoint(index);
  }

  checkpointAt(index: LogIndex): Promise<Checkpoint> {
    return this.log.checkpoints.at(index);
  }

  checkpointDue(from: LogIndex): LogIndex | undefined {
    return this.log.checkpoints.due(from);
  }

  indexOfBytes(maxBytes: number): Promise<LogIndex | undefined> {
    return this.log.indexOfBytes(maxBytes);
  }

  get storedBytes(): number {
    return this.log.bytes;
  }

  noteCommitted(index: LogIndex): void {
    if (index > this.committed) this.committed = index;
  }

  /** `intact`: no write has failed, so what is noted last is true. */
  async close(intact: boolean): Promise<void> {
    try {
      await this.marker.close(intact && !this.isHolding ? this.markerAt(this.log.tail) : undefined);
    } finally {
      await Promise.all([this.hardState.close(), this.log.close(), this.indexFolder.close()]);
    }
  }

  private async lowerMarker(truncateAfter: LogIndex): Promise<LogTail> {
    assert(
      truncateAfter >= this.committed,
      `record ${truncateAfter + 1} is committed (up to ${this.committed}) and was to be truncated`,
    );
    const tail = await this.log.tailAt(truncateAfter);
    await this.marker.writeBoth(this.markerAt(tail));
    return tail;
  }

  private markerAt(place: LogPlace): Marker {
    assert(!this.isHolding, 'the marker says nothing of records that are only in the journal');
    const commitIndex = logIndex(Math.min(this.committed, place.index));
    return { commitIndex, beginIndex: this.begin, lastSequence: this.log.lastSequence, ...placeOf(place) };
  }
}
