import { assert, type Counter, FlotillaError, type LogIndex, logIndex, type TimeBound } from '../../base/index.ts';
import { type Checkpoint, type LogPosition, type LogRecord, type LogTail, logPositionOf } from '../../codecs/index.ts';
import type { LogCopies, LogCopy, RecoveredGroup } from '../../raft-group/index.ts';
import type { StreamLog } from '../../stream/index.ts';
import { type Pace, PooledHandle, TWO_SLOT_FILE_BYTES, type TwoSlotFile } from '../disk/index.ts';
import type { StoredIndexFolder } from '../index-files/index.ts';
import type { DatabaseSettings } from '../segment/index.ts';
import type { HardStateFile } from './hard-state-file.ts';
import type { LogPurge } from './log-purge.ts';
import type { Marker } from './log-recovery.ts';
import { MarkerFile } from './marker-file.ts';
import type { SegmentedLog } from './segmented-log.ts';
import type { Tombstone } from './tombstones.ts';
import type { GroupWrite } from './write-queue.ts';

type StateFile = Pick<TwoSlotFile<unknown>, 'path' | 'isIntact' | 'restore'>;

/**
 * The storage of one Raft group: its hard state, its log, and the marker file that records how far the log extends.
 * Writes must be serialized, and reads may run concurrently with them.
 */
export class GroupStore implements StreamLog {
  readonly recovered: RecoveredGroup;
  private readonly hardState: HardStateFile;
  private readonly marker: MarkerFile<Marker>;
  /** The hard state and the marker, which are open only while the replica is being written to. */
  private readonly files: PooledHandle<void>;
  private readonly stateFiles: readonly StateFile[];
  /** The state files (hard state or marker) that were found corrupt. The next write restores them first. */
  private readonly corruptFiles = new Set<StateFile>();
  private readonly settings: Pick<DatabaseSettings, 'repair' | 'wakeWriter'>;
  private isClosed = false;
  private isIntact = true;
  readonly log: SegmentedLog;
  readonly indexFolder: StoredIndexFolder;
  readonly purge: LogPurge | undefined;
  readonly copies: LogCopies = {
    roundEnd: (after, through) => this.log.checkpoints.roundEnd(after, through),
    readBlocks: (from, to) => this.log.readBlocks(from, to),
    begin: () => this.log.beginCopy(),
  };
  private committed: LogIndex;
  /** The index of the record just before the start of the log. */
  private begin: LogIndex;
  /** Whether the log ends with records that are durable only in the journal and not covered by the marker. */
  private hasUnflushedRecords = false;
  /**
   * Set once the replica is marked corrupt. Its writes then do nothing, and the writer rejects them with this error.
   */
  corruption: FlotillaError | undefined;
  private quarantine: ((journaled: readonly LogRecord[]) => Promise<void>) | undefined;
  private readonly contain: DatabaseSettings['contain'];

  constructor(
    files: {
      recovered: RecoveredGroup;
      hardState: HardStateFile;
      marker: TwoSlotFile<Marker>;
      log: SegmentedLog;
      indexFolder: StoredIndexFolder;
      purge?: LogPurge | undefined;
    },
    settings: Pick<DatabaseSettings, 'clock' | 'disk' | 'onFailure' | 'contain' | 'repair' | 'wakeWriter'>,
  ) {
    this.recovered = files.recovered;
    this.hardState = files.hardState;
    this.marker = new MarkerFile(files.marker, settings);
    this.stateFiles = [files.hardState.slots, files.marker];
    this.settings = settings;
    this.log = files.log;
    this.contain = settings.contain;
    this.indexFolder = files.indexFolder;
    this.purge = files.purge;
    this.committed = files.recovered.commitIndex;
    this.begin = files.recovered.begin.index;
    this.files = new PooledHandle({
      pool: settings.disk.budget?.replicaFiles,
      open: () => this.openFiles(),
      close: () => this.closeFiles(),
      onFailure: settings.onFailure,
    });
  }

  /** Acquires a pool slot for the hard state and the marker, and opens them if they are closed. */
  enterPool(): Promise<void> {
    return this.files.use(async () => undefined);
  }

  /** Whether the next append has to open the database first. */
  get isDatabaseClosed(): boolean {
    return !this.log.database.isOpen && this.corruption === undefined;
  }

  /** Whether the log is independent of the journal. */
  get isFlushed(): boolean {
    return !this.hasUnflushedRecords;
  }

  /** Opens the files that an append needs. Never rejects, because the append reports any failure. */
  async reopen(): Promise<void> {
    if (this.isClosed || this.corruption !== undefined) return;
    await Promise.allSettled([this.enterPool(), this.log.database.use(async () => undefined)]);
  }

  private async openFiles(): Promise<void> {
    await this.hardState.reopen();
    try {
      await this.marker.reopen();
    } catch (error) {
      await this.hardState.close();
      throw error;
    }
  }

  private async closeFiles(): Promise<void> {
    try {
      if (this.isMarkerBehind) this.marker.update(this.markerAt(this.log.tail));
      await this.marker.close(this.isIntact);
    } finally {
      await Promise.all([this.marker.close(), this.hardState.close()]);
    }
  }

  private get isMarkerBehind(): boolean {
    if (!this.isIntact || this.hasUnflushedRecords) return false;
    const { commitIndex, lastSequence } = this.markerAt(this.log.tail);
    return commitIndex !== this.marker.current.commitIndex || lastSequence !== this.marker.current.lastSequence;
  }

  /** The state that must be kept after this replica is deleted. */
  get tombstone(): Tombstone {
    const lastEntry = { lastIndex: this.log.tail.index, lastTerm: this.log.tail.term };
    const { incarnation, replica } = this.recovered;
    return { incarnation, replica, hardState: this.hardState.current, lastEntry };
  }

  /** Whether nothing has ever been written to this replica. */
  get untouched(): boolean {
    return this.log.tail.index === 0 && this.hardState.current.term === 0;
  }

  /**
   * Resolves when the write is durable. The order of the steps makes it crash-safe:
   *
   * 1. Lower the marker, before removing any record that it covers.
   * 2. Write the hard state. A log with a later term than its hard state indicates corruption, whereas a term or vote
   *    ahead of the log is harmless.
   * 3. Write checkpoints of records that were committed before this write.
   * 4. Install a snapshot, if any (see segment-swap.ts), and then write the records or a copy (see staged-copy.ts).
   * 5. Update the marker, before responding to callers.
   * 6. Write the new start of the log to the marker, and then delete the earlier segments.
   */
  write(write: GroupWrite): Promise<void> {
    return this.unlessCorrupt(() => this.withFiles(() => this.writeInOrder(write)));
  }

  /** Starts the next segment if the open one is full or corrupt. */
  roll(): Promise<void> {
    return this.unlessCorrupt(() => this.log.rollIfFull());
  }

  /**
   * Marks the replica corrupt. The next write calls `moveAway` instead of writing, and passes it the records that exist
   * only in the journal.
   */
  markCorrupt(corruption: FlotillaError, moveAway: NonNullable<GroupStore['quarantine']>): void {
    this.corruption = corruption;
    this.quarantine = moveAway;
  }

  private async unlessCorrupt(write: () => Promise<void>): Promise<void> {
    try {
      if (this.corruption === undefined) return await write();
    } catch (error) {
      if (this.contain?.(error) !== true) throw error;
    }
    const { quarantine: moveAway } = this;
    this.quarantine = undefined;
    await moveAway?.(this.log.heldRecords());
  }

  /**
   * Verifies the hard state and the marker. Restoring them is left to the writer, so that no other write interferes.
   */
  async scrubStateFiles(pace: Pace): Promise<void> {
    const { repair, wakeWriter } = this.settings;
    for (const file of this.stateFiles) {
      if (this.corruptFiles.has(file) || (await file.isIntact())) continue;
      if (this.isClosed || this.corruption !== undefined) return;
      repair.observer.fileDamaged?.(file.path, 'it is corrupt, missing or outdated');
      // A write that fails for lack of space would stop the node.
      if (repair.disk.hasSpaceFor(TWO_SLOT_FILE_BYTES)) this.corruptFiles.add(file);
      else repair.observer.fileNotRepaired?.(file.path, 'the disk is full');
    }
    if (this.corruptFiles.size > 0) wakeWriter?.();
    await pace(this.stateFiles.length * TWO_SLOT_FILE_BYTES);
  }

  private async restoreFiles(): Promise<void> {
    await this.files.close();
    for (const file of this.corruptFiles) {
      await file.restore();
      this.corruptFiles.delete(file);
      this.settings.repair.observer.fileRepaired?.(file.path);
    }
  }

  private async withFiles(write: () => Promise<void>): Promise<void> {
    if (this.corruptFiles.size > 0) await this.restoreFiles();
    await this.files.use(() =>
      write().catch((error: unknown) => {
        this.isIntact = false;
        throw error;
      }),
    );
  }

  private async writeInOrder(write: GroupWrite): Promise<void> {
    const { snapshot, truncateAfter, records, hardState, cutThrough, checkpoints, copy } = write;
    const truncated =
      truncateAfter !== undefined && truncateAfter < this.log.tail.index
        ? await this.lowerMarker(truncateAfter)
        : undefined;
    if (hardState !== undefined) await this.hardState.write(hardState);
    for (const checkpoint of checkpoints) await this.log.checkpoints.add(checkpoint);
    if (snapshot !== undefined) await this.replaceLog(snapshot);
    if (truncated !== undefined || records.length > 0 || this.hasUnflushedRecords)
      await this.writeLog(truncated, records);
    if (copy !== undefined) await this.installCopy(copy);
    if (cutThrough !== undefined && cutThrough > this.begin) await this.cut(cutThrough);
  }

  /** Whether the write only appends records. */
  onlyAppends({ snapshot, truncateAfter, records, hardState, cutThrough, checkpoints }: GroupWrite): boolean {
    const isPromised = hardState === undefined || this.hardState.holds(hardState);
    const removes = snapshot !== undefined || truncateAfter !== undefined || cutThrough !== undefined;
    return records.length > 0 && isPromised && !removes && checkpoints.length === 0 && this.corruption === undefined;
  }

  /** Asserts that these records continue the log and do not exceed the hard state's term. */
  requireNext(records: readonly LogRecord[]): void {
    this.requireTermKnown(records);
    this.log.requireFollowing(this.log.tail, records);
  }

  /** Appends records that are durable in the journal. They reach the segment with the next write, or {@link flush}. */
  hold(records: readonly LogRecord[]): void {
    this.log.hold(records);
    this.hasUnflushedRecords = true;
  }

  /** Writes the journaled records to the segment, so that the log no longer depends on the journal. */
  async flush(): Promise<void> {
    if (this.hasUnflushedRecords) await this.unlessCorrupt(() => this.withFiles(() => this.writeLog(undefined, [])));
  }

  private async writeLog(truncated: LogTail | undefined, records: readonly LogRecord[]): Promise<void> {
    this.requireTermKnown(records);
    await (truncated === undefined ? this.log.append(records) : this.log.truncate(truncated, records));
    this.hasUnflushedRecords = false;
    this.marker.update(this.markerAt(this.log.tail));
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
      `snapshot index ${before.index} must be above commit index ${this.committed}`,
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
    // Advance these indexes only after the swap. The old log's uncommitted suffix may conflict with the leader's log,
    // and readers would otherwise see it as committed.
    this.committed = before.index;
    this.begin = before.index;
  }

  private async installCopy(copy: LogCopy): Promise<void> {
    assert(copy.tail.term <= this.hardState.current.term, 'a copy has a later term than the hard state');
    await this.log.adopt(copy);
    if (!copy.isInstalled) return;
    this.committed = copy.tail.index;
    this.marker.update(this.markerAt(this.log.tail));
  }

  private async cut(through: LogIndex): Promise<void> {
    assert(through <= this.committed, `cannot delete record ${through}: it is not known to be committed`);
    const staged = await this.log.stageRewrite(through);
    this.begin = staged === undefined ? await this.log.checkpoints.prepareStart(through) : through;
    await this.marker.writeBoth(this.markerAt(this.log.tail));
    await (staged === undefined ? this.log.cut(this.begin) : this.log.swap(staged, { isRewrite: true }));
  }

  addCutPoint(index: LogIndex): Promise<void> {
    return this.log.addCutPoint(index);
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

  eventBytesFrom(index: LogIndex): Promise<number> {
    return this.log.eventBytesFrom(index);
  }

  get storedBytes(): number {
    return this.log.bytes;
  }

  recordCommitIndex(index: LogIndex): void {
    if (index > this.committed) this.committed = index;
  }

  /** `intact` means that no write has failed, so the marker can be updated from the in-memory state. */
  async close(intact: boolean): Promise<void> {
    this.isClosed = true;
    this.isIntact &&= intact;
    try {
      // Closing the files updates the marker.
      if (this.isMarkerBehind) await this.enterPool();
      await this.files.close();
    } finally {
      await Promise.all([this.log.close(), this.indexFolder.close()]);
    }
  }

  private async lowerMarker(truncateAfter: LogIndex): Promise<LogTail> {
    assert(
      truncateAfter >= this.committed,
      `cannot truncate: record ${truncateAfter + 1} is committed (commit index ${this.committed})`,
    );
    const tail = await this.log.tailAt(truncateAfter, { isInWrite: true });
    await this.marker.writeBoth(this.markerAt(tail));
    return tail;
  }

  private markerAt(place: LogPosition): Marker {
    assert(!this.hasUnflushedRecords, 'cannot write the marker while records are only in the journal');
    const commitIndex = logIndex(Math.min(this.committed, place.index));
    const { boot, incarnation } = this.marker.current;
    return {
      boot,
      incarnation,
      commitIndex,
      beginIndex: this.begin,
      lastSequence: this.log.lastSequence,
      ...logPositionOf(place),
    };
  }
}
