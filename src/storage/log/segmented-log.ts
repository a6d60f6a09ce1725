import { join } from 'node:path';
import {
  assert,
  type Counter,
  FlotillaError,
  type GroupId,
  ignoreFailure,
  LIMITS,
  type LogIndex,
  logIndex,
  present,
  type TimeBound,
} from '../../base/index.ts';
import {
  type Checkpoint,
  decodeMembership,
  follows,
  type IndexedMembership,
  type LogRecord,
  type LogTail,
  openRecord,
  tailAfter,
} from '../../codecs/index.ts';
import { IndexedHistory } from '../../raft/index.ts';
import type { LogBlocks, LogCopy } from '../../raft-group/index.ts';
import { removeDirectories } from '../disk/index.ts';
import { blocksOf } from '../level/index.ts';
import {
  CorruptSegmentError,
  type DatabaseSettings,
  type PreparedSegment,
  prepareSegment,
  Segment,
  type SegmentHeader,
  segmentName,
  staggeredSegmentBytes,
  stopAtCorruption,
} from '../segment/index.ts';
import { LogCheckpoints } from './log-checkpoints.ts';
import { machineOf, type RecoveredLog } from './log-recovery.ts';
import { isWorthRewriting, recordsToKeep } from './log-rewrite.ts';
import { LogScrub } from './log-scrub.ts';
import { type LogParts, positionRemovedError, RemovalBarrier, SegmentList } from './segment-list.ts';
import { SegmentRepairs } from './segment-repairs.ts';
import { stageSegments, swapSegments } from './segment-swap.ts';
import { StagedCopy } from './staged-copy.ts';

/**
 * A Raft group's log, stored as a sequence of contiguous segments. Writes must be serialized, and reads may run
 * concurrently with them.
 */
export class SegmentedLog {
  private readonly path: string;
  /** The fields that all segment headers share. */
  private readonly identity: Pick<SegmentHeader, 'group' | 'incarnation' | 'machine'>;
  private readonly settings: DatabaseSettings;
  private readonly segments: SegmentList;
  /** The membership at the start of the log, followed by each later configuration in index order. */
  private readonly memberships: IndexedHistory<IndexedMembership>;
  private sequence: number;
  private prepared: Promise<PreparedSegment> | undefined;
  /**
   * The background flush of the most recently sealed segment. Only one runs at a time, because each segment keeps its
   * records in memory until it is flushed.
   */
  private flushing: Promise<void> = Promise.resolve();
  private copy: StagedCopy | undefined;
  private readonly removals = new RemovalBarrier();
  /** The background deletion of segments before the start of the log. */
  private dropping: Promise<void> = Promise.resolve();
  readonly parts: LogParts;
  readonly repairs: SegmentRepairs;
  readonly checkpoints: LogCheckpoints;
  readonly scrub: LogScrub;

  constructor(path: string, group: GroupId, recovered: RecoveredLog, settings: DatabaseSettings) {
    const { incarnation, machine } = recovered;
    this.path = path;
    this.identity = { group, incarnation, machine };
    this.settings = settings;
    this.segments = new SegmentList(recovered.segments);
    this.memberships = new IndexedHistory(recovered.memberships);
    this.sequence = recovered.lastSequence;
    const { segments, removals } = this;
    const parts = { path, segments, removals, settings };
    this.parts = parts;
    this.repairs = new SegmentRepairs(parts);
    this.checkpoints = new LogCheckpoints(parts, machineOf(settings.machines, this.identity), this.read.bind(this));
    const { repairs, checkpoints } = this;
    this.scrub = new LogScrub({ repairs, checkpoints, withRepair: this.withRepair.bind(this), ...parts });
  }

  /** The end of the durable log. */
  get tail(): LogTail {
    return this.segments.newest.tail;
  }

  /** The highest segment sequence ever used. */
  get lastSequence(): number {
    return this.sequence;
  }

  /** Returns the tail that the log would have if it ended at `index`. */
  async tailAt(index: LogIndex, { isInWrite = false } = {}): Promise<LogTail> {
    if (index === this.tail.index) return this.tail;
    const next = this.segments.lastWhere(({ before }) => before.index <= index);
    if (next?.before.index === index) return next.before;
    const { newest: youngest } = this.segments;
    // Repairing the open segment needs the writer, so a write must not wait for a repair.
    const [record] = await (isInWrite && index > youngest.before.index ? youngest : this).read(index, index, 1);
    return tailAfter(present(record, 'a log read returned no records'));
  }

  /** Resolves when the records are durable. */
  async append(records: readonly LogRecord[]): Promise<void> {
    await this.writeTo(this.segments.newest, this.tail, records);
  }

  /** The database that the next append writes to. */
  get database(): Segment['database'] {
    return this.segments.newest.database;
  }

  /** See `Segment.hold`. */
  hold(records: readonly LogRecord[]): void {
    this.segments.newest.hold(records);
    this.recordMemberships(records);
  }

  heldRecords(): LogRecord[] {
    return this.segments.newest.held.map(({ bytes }) => openRecord(bytes));
  }

  requireFollowing(after: LogTail, records: readonly LogRecord[]): void {
    let tail = after;
    for (const record of records) {
      assert(
        follows(tail, record),
        `record ${record.index} does not follow record ${tail.index} of group ${this.identity.group}`,
      );
      tail = tailAfter(record);
    }
  }

  /**
   * Removes all records after `after`, and then appends. Removal runs from newest to oldest: whole segments, then the
   * footer of the new last segment, then its records. A crash at any point leaves a prefix of the old log that still
   * reaches the marker, which the caller has lowered.
   */
  async truncate(after: LogTail, records: readonly LogRecord[]): Promise<void> {
    await this.removals.run(async () => {
      while (this.segments.newest.before.index > after.index) await this.segments.pop().remove();
      this.memberships.truncateAfter(after.index);
      const { newest: youngest } = this.segments;
      await youngest.unseal();
      await this.writeTo(youngest, after, records);
    });
  }

  /**
   * Removes the segments before a cut point, and deletes them in the background so that no read or write waits. The
   * marker must already record the new start of the log. After a crash, startup finishes the deletion.
   */
  async cut(through: LogIndex): Promise<void> {
    const { disk, onFailure } = this.settings;
    await this.removals.run(async () => {
      const doomed = this.segments.cut(through);
      this.memberships.compactThrough(through);
      this.checkpoints.cut(through);
      // Retire the segments immediately, so that no repair starts in them. The deletion waits for current readers.
      const retired = doomed.map((segment) => segment.retire());
      this.dropping = Promise.all([this.dropping, ...retired])
        .then(() => removeDirectories(disk, ...doomed.map(({ directory }) => directory)))
        .catch(onFailure);
    });
    await this.checkpoints.keepFirst();
  }

  /** See `GroupLog.addCutPoint`. */
  async addCutPoint(index: LogIndex): Promise<void> {
    if (!(await this.withRepair(() => isWorthRewriting(this.parts, index)))) return;
    const { membership, index: membershipIndex } = this.memberships.asOf(index);
    const { incarnation } = this.identity;
    await this.checkpoints.addInner({ incarnation, before: await this.tailAt(index), membership, membershipIndex });
  }

  /** Stages a copy of the records after an added cut point. Returns undefined if only whole segments can be deleted. */
  async stageRewrite(through: LogIndex): Promise<SegmentHeader | undefined> {
    const checkpoint = this.checkpoints.innerAt(through);
    const records = checkpoint && (await recordsToKeep(this.parts, through));
    return checkpoint && records && (await this.stage(checkpoint, records));
  }

  /** Stages a new log that starts at the checkpoint, and returns its header (see segment-swap.ts). */
  async stage(checkpoint: Checkpoint, records: readonly LogRecord[] = []): Promise<SegmentHeader> {
    const sequence = ++this.sequence;
    return await stageSegments(this.path, this.identity, { sequence, checkpoint, records }, this.settings);
  }

  /** Replaces this log with the staged one. */
  async swap(staged: SegmentHeader, { isRewrite = false } = {}): Promise<void> {
    await this.removals.run(async () => {
      const prepared = await this.prepared;
      this.prepared = undefined;
      await prepared?.database.close();
      await this.dropping;
      for (const segment of this.segments.all) await segment.retire();
      await swapSegments(this.path, this.settings.disk);
      const directory = join(this.path, segmentName(staged.sequence));
      const segment = Segment.existing(directory, staged, this.settings);
      if (isRewrite) await segment.scan(this.tail.index, () => undefined);
      this.segments.replaceAll(segment);
      this.checkpoints.resetTo(staged.before.index);
      if (isRewrite) this.memberships.compactThrough(staged.before.index);
      else this.memberships.replaceWith({ index: staged.membershipIndex, membership: staged.membership });
    });
    await this.checkpoints.keepFirst();
  }

  /**
   * Seals a full segment and starts the next one. Runs after a write has been acknowledged, so its callers do not wait.
   */
  async rollIfFull(): Promise<void> {
    const { bytes, awaitsSeal, before, tail } = this.segments.newest;
    const isEarly = awaitsSeal && tail.index > before.index;
    const segmentBytes = staggeredSegmentBytes(this.settings.segmentBytes, this.identity.group);
    if ((isEarly || bytes >= segmentBytes / 2) && this.prepared === undefined) void this.prepare();
    if (bytes < segmentBytes && !isEarly) return;
    await this.roll();
  }

  /** Seals the open segment, and starts the next one after it, or after the segments of a copy. */
  private async roll(copy?: StagedCopy): Promise<void> {
    await this.prepared;
    await this.flushing;
    const full = this.segments.newest;
    await full.seal();
    const copied = copy === undefined ? [] : await this.moveIn(copy);
    const { membership, index: membershipIndex } = this.memberships.latest;
    const header = { ...this.identity, before: (copied.at(-1) ?? full).tail, membership, membershipIndex };
    const next = await Segment.begin(await (this.prepared ?? this.prepare()), header);
    this.prepared = undefined;
    for (const segment of [...copied, next]) this.segments.push(segment);
    const isEarly = full.awaitsSeal;
    full.awaitsSeal = false;
    // Do not flush a segment that was sealed early because of corruption. A flush could make LevelDB read corrupt
    // blocks, or drop the only intact copy from its memory.
    if (isEarly) return;
    this.flushing = full.settle().catch((error: unknown) => {
      // Ignore the failure if the segment was removed or replaced in the meantime.
      if (!full.isRetired) this.settings.onFailure(error);
    });
  }

  private async moveIn(copy: StagedCopy): Promise<readonly Segment[]> {
    await copy.moveIntoLog();
    const { index } = this.tail;
    for (const membership of copy.memberships) if (membership.index > index) this.memberships.append(membership);
    return copy.segments;
  }

  /** See `LogCopies.begin`. */
  beginCopy(): StagedCopy {
    if (this.repairs.isClosed) throw new FlotillaError('SHUTTING_DOWN', 'the storage is closed');
    const { identity, tail } = this;
    const nextSequence = (): number => ++this.sequence;
    this.copy = new StagedCopy(this.parts, { identity, tail, membership: this.memberships.latest, nextSequence });
    return this.copy;
  }

  /** Steps 2 to 4 in staged-copy.ts, without the marker. Does nothing if the log has started a later segment since. */
  async adopt(staged: LogCopy): Promise<void> {
    const { copy, segments, settings } = this;
    assert(copy === staged, 'only the latest copy can be installed');
    const [first] = copy.segments;
    if (first !== undefined && first.header.sequence < segments.newest.header.sequence) return;
    // Only the last segment may lack a header.
    const prepared = await this.prepared;
    this.prepared = undefined;
    await prepared?.database.retire();
    if (prepared !== undefined) await removeDirectories(settings.disk, prepared.directory);
    await this.append(copy.head);
    await this.roll(copy);
    await this.checkpoints.add({ index: copy.tail.index, state: copy.checkpoint.state });
    copy.isInstalled = true;
  }

  /** See `LogCopies.readBlocks`. Records that cannot be sent as they are stored are verified and packed. */
  readBlocks(from: LogIndex, to: LogIndex): Promise<{ blocks: LogBlocks; last: LogIndex }> {
    return this.withRepair(async () => {
      this.requireHeld(from);
      const segment = this.segments.containing(from);
      const end = logIndex(Math.min(to, segment.tail.index));
      const maxBytes = Math.min(LIMITS.logCopyPartBytes, this.settings.segmentBytes / 4);
      const stored = await segment.database.peek((reader) => reader.readStored?.(from, end, maxBytes));
      const records = stored?.blocks ? [] : await segment.read(from, logIndex(stored?.last ?? end), maxBytes);
      const last = logIndex(records.at(-1)?.index ?? stored?.last ?? end);
      const blocks = stored?.blocks ?? blocksOf(records);
      return { blocks: { kind: 'blocks', ...blocks, endsSegment: last === segment.tail.index }, last };
    });
  }

  /** See `GroupLog.read`. Returns an empty array if `from` was truncated while the call waited. */
  async read(from: LogIndex, to: LogIndex, maxBytes: number): Promise<LogRecord[]> {
    return this.withRepair(async () => {
      this.requireHeld(from);
      const last = Math.min(to, this.tail.index);
      let records: LogRecord[] = [];
      for (let bytes = 0, next = from; next <= last && bytes < maxBytes;) {
        const segment = this.segments.containing(next);
        const part = await segment
          .read(next, logIndex(Math.min(last, segment.tail.index)), maxBytes - bytes)
          .catch((error: unknown) => stopAtCorruption(records, error));
        const size = part.reduce((sum, record) => sum + record.bytes.byteLength, 0);
        if (part.length === 0 || (records.length > 0 && bytes + size > maxBytes)) break;
        records = records.concat(part);
        bytes += size;
        next = logIndex(next + part.length);
        if (next <= segment.tail.index) break;
      }
      return records;
    });
  }

  /** Deletes the per-segment indexes that earlier releases wrote. */
  async removeObsoleteFiles(): Promise<void> {
    for (const { directory, isSealed } of this.segments.all)
      if (isSealed) await this.settings.disk.remove(join(directory, 'namespaces'));
  }

  /** See `GroupLog.indexOfCounter`. */
  async indexOfCounter(counter: Counter): Promise<LogIndex | undefined> {
    return this.withRepair(async () => {
      if (counter >= this.tail.nextCounter) return undefined;
      return this.segments.lastWhere(({ before }) => before.nextCounter <= counter)?.indexOfCounter(counter);
    });
  }

  /** See `GroupLog.indexOfTime`. */
  async indexOfTime(isLate: TimeBound): Promise<LogIndex | undefined> {
    return this.withRepair(async () => {
      const { tail } = this;
      const first = this.segments.oldest.before;
      if (!isLate(tail) || tail.index === first.index) return undefined;
      if (isLate(first)) return logIndex(first.index + 1);
      return this.segments.lastWhere(({ before }) => !isLate(before))?.indexOfTime(isLate);
    });
  }

  /** See `GroupLog.indexOfBytes`. */
  async indexOfBytes(maxBytes: number): Promise<LogIndex | undefined> {
    return this.withRepair(async () => {
      const start = this.segments.startOfLast(maxBytes);
      return await start?.segment.indexAfterBytes(start.excessBytes);
    });
  }

  /** See `GroupLog.eventBytesFrom`. */
  async eventBytesFrom(index: LogIndex): Promise<number> {
    return this.withRepair(async () => {
      const segment = this.segments.containing(index);
      return this.segments.eventBytesFrom(segment) - (await segment.eventBytesBefore(index));
    });
  }

  /** Resolves when the segments that have left the log so far are deleted. */
  async removed(): Promise<void> {
    await this.removals.runRead(() => this.dropping);
  }

  /** The total size of the records in all segments. */
  get bytes(): number {
    return this.segments.bytes;
  }

  async close(): Promise<void> {
    await this.repairs.close();
    // Startup deletes what this leaves behind.
    await this.copy?.discard().catch(ignoreFailure);
    // A failure to prepare the segment has already been reported.
    const prepared = await this.prepared?.catch(() => undefined);
    await this.flushing;
    await this.dropping;
    await Promise.all([prepared?.database.close(), ...this.segments.all.map((segment) => segment.retire())]);
  }

  private async writeTo(segment: Segment, after: LogTail, records: readonly LogRecord[]): Promise<void> {
    this.requireFollowing(after, records);
    await segment.write(after, records);
    this.recordMemberships(records);
  }

  private recordMemberships(records: readonly LogRecord[]): void {
    for (const { kind, index, payload } of records) {
      if (kind === 'configuration') this.memberships.append({ index, membership: decodeMembership(payload) });
    }
  }

  private prepare(): Promise<PreparedSegment> {
    this.sequence++;
    this.prepared = prepareSegment(this.path, this.sequence, this.settings);
    this.prepared.catch(this.settings.onFailure);
    return this.prepared;
  }

  private requireHeld(index: LogIndex): void {
    const { before } = this.segments.oldest;
    if (index <= before.index) throw positionRemovedError(index, before);
  }

  /** Runs a read. If it finds corruption, repairs the segment and retries. */
  private async withRepair<Result>(action: () => Promise<Result>): Promise<Result> {
    for (;;) {
      if (this.repairs.isClosed) throw new FlotillaError('SHUTTING_DOWN', 'the storage is closed');
      try {
        return await this.removals.runRead(action);
      } catch (error) {
        if (!(error instanceof CorruptSegmentError)) throw error;
        // Removing or replacing the segment has failed. The node is stopping, and the data is not corrupt.
        if (error.segment.isRetired && this.segments.includes(error.segment))
          throw new FlotillaError('SHUTTING_DOWN', 'the storage has failed', { cause: error });
        await this.repairs.repairNow(error);
      }
    }
  }
}
