import { runSliced, SerialQueue, TimeSlicer } from '../../async/index.ts';
import {
  type CounterSet,
  FlotillaError,
  ignoreFailure,
  LIMITS,
  type LogIndex,
  logIndex,
  messageOf,
  present,
} from '../../base/index.ts';
import { type Checkpoint, sha256Hex } from '../../codecs/index.ts';
import type { GroupLog, IndexedState, RoundEnd, StateMachine, StoredMachine } from '../../raft-group/index.ts';
import { type Pace, unlessCorrupt, unlessDataLoss } from '../disk/index.ts';
import { checkpointPath, originOf, type Segment } from '../segment/index.ts';
import { CheckpointFiles } from './checkpoint-files.ts';
import { type LogParts, positionRemovedError } from './segment-list.ts';

/** Manages the checkpoints of a log's segments, which determine where its prefix can be deleted. */
export class LogCheckpoints {
  private readonly parts: LogParts;
  private readonly machine: StoredMachine;
  private readonly read: GroupLog['read'];
  /** Every segment that starts at or before this index has had a checkpoint, which can be rebuilt. */
  private through = logIndex(0);
  /**
   * The checkpoint of a cut point (an index up to which the log can be deleted) that lies inside a segment. It is kept
   * in memory until the log starts there or later.
   */
  private inner: Checkpoint | undefined;
  /** The checkpoint at the start of a truncated log, which cannot be rebuilt from records. */
  private first: IndexedState | undefined;
  private readonly files: CheckpointFiles;
  /** Makes a purge wait for the checkpoints that are being rebuilt from unpurged records. */
  private readonly rebuilds = new SerialQueue();
  /** The index of the erasure record that is being purged, or that was purged last. */
  private erasureIndex = logIndex(0);
  private erasedRecords: CounterSet | undefined;
  private keepsErrors = true;

  constructor(parts: LogParts, machine: StoredMachine, read: GroupLog['read']) {
    this.parts = parts;
    this.machine = machine;
    this.read = read;
    this.files = new CheckpointFiles(parts);
  }

  /** See `GroupLog.cutPoint`. */
  cutPoint(index: LogIndex): LogIndex {
    const start = this.affordableStart(this.segmentStart(index));
    const inner = this.inner?.before.index ?? start;
    return start < inner && inner <= index ? inner : start;
  }

  /** Falls back to a stored checkpoint if the disk has no space to rebuild the one at `index`. */
  private affordableStart(index: LogIndex): LogIndex {
    const { files } = this;
    const { segments, settings } = this.parts;
    const isStored = (segment: Segment): boolean => files.bytesOf(segment) > 0;
    const latest = files.areSparse ? segments.all.findLast(isStored) : undefined;
    if (latest === undefined || settings.repair.disk.hasSpaceFor(files.bytesOf(latest))) return index;
    for (const segment of segments.backFrom(index)) if (isStored(segment)) return segment.before.index;
    return segments.oldest.before.index;
  }

  /** Returns the last index at or below `index` after which a segment starts whose checkpoint {@link at} can supply. */
  segmentStart(index: LogIndex): LogIndex {
    const { segments } = this.parts;
    const limit = Math.min(index, this.through);
    return (segments.lastWhere(({ before }) => before.index <= limit) ?? segments.oldest).before.index;
  }

  /** Allows the log to be cut at a committed record inside a segment. Replaces the previous such cut point. */
  async addInner(origin: Omit<Checkpoint, 'state'>): Promise<void> {
    const { segments, removals } = this.parts;
    const { index } = origin.before;
    await removals.runRead(async () => {
      if (index <= segments.oldest.before.index) return;
      const machine = await this.rebuilding(() => this.stateAt(index));
      this.purgeState(machine);
      if (index > segments.oldest.before.index) this.inner = { state: machine.encode(), ...origin };
    });
  }

  /**
   * Removes erased data from a segment's checkpoint and from the checkpoints in memory, if they precede the erasure
   * record at `erasureIndex`.
   */
  async purge(
    segment: Segment,
    erasureIndex: LogIndex,
    erasedRecords: CounterSet,
    keepsErrors: boolean,
  ): Promise<void> {
    const { index } = segment.before;
    this.erasureIndex = erasureIndex;
    this.erasedRecords = erasedRecords;
    this.keepsErrors = keepsErrors;
    if (this.inner !== undefined && this.inner.before.index < erasureIndex) {
      const machine = this.machine.decode(this.inner.state);
      if (this.purgeState(machine)) this.inner = { ...this.inner, state: machine.encode() };
    }
    if (index === 0 || index >= erasureIndex) return;
    if (index > this.through)
      throw new FlotillaError('NOT_READY', `the checkpoint of ${segment.directory} is not written yet`);
    await this.rebuilding(async () => {
      if (this.files.isThinned(segment) || index < this.parts.segments.oldest.before.index) return;
      const machine = await this.stateAt(index);
      if (this.purgeState(machine)) await this.store(segment, machine);
    });
  }

  private purgeState(machine: StateMachine): boolean {
    if (machine.appliedIndex >= this.erasureIndex) return false;
    return machine.purge?.(sha256Hex, this.erasedRecords, this.keepsErrors) === true;
  }

  /** Whether a segment may be merged into the previous one, which removes its checkpoint. */
  isDispensable({ before }: Segment): boolean {
    return before.index > this.files.pinnedThrough && before.index <= this.through;
  }

  innerAt(index: LogIndex): Checkpoint | undefined {
    return this.inner?.before.index === index ? this.inner : undefined;
  }

  /** Drops the in-memory state that is obsolete now that the log starts after `through`. */
  cut(through: LogIndex): void {
    if (this.inner !== undefined && this.inner.before.index <= through) this.inner = undefined;
    this.files.cut(through);
  }

  /**
   * Keeps the first checkpoint in memory, so that the scrub can restore its file. Call this whenever the start of the
   * log has moved.
   */
  async keepFirst(): Promise<void> {
    const { segments, settings } = this.parts;
    const { oldest } = segments;
    const { index } = oldest.before;
    if (settings.disk.checkDatabase === undefined || index === 0 || this.first?.index === index) return;
    // The scrub reports a checkpoint that cannot be read.
    const state = await this.files.read(oldest).catch(ignoreFailure);
    this.first = state && { index, state };
  }

  /**
   * Verifies a segment's checkpoint. A corrupt one is restored from memory, or rebuilt from the previous checkpoint and
   * the records in between.
   */
  async scrub(segment: Segment, pace: Pace): Promise<void> {
    const { files } = this;
    const { segments, settings } = this.parts;
    const { observer } = settings.repair;
    const { index } = segment.before;
    if (index === 0 || (files.bytesOf(segment) === 0 && index > this.through)) return;
    const found = await unlessCorrupt(files.read(segment));
    if (found !== undefined) return await pace(found.byteLength);
    // No checkpoint is due for a segment that is started exactly at the recovered commit index.
    const isDamaged = segment === segments.oldest || (await files.isExpected(segment));
    if (segment.isRetired || !(isDamaged || this.isRequired(segment))) return;
    const path = checkpointPath(segment.directory);
    // Retention may just have rebuilt a thinned checkpoint.
    if (files.areSparse && (await unlessCorrupt(files.read(segment))) !== undefined) return;
    if (isDamaged) observer.fileDamaged?.(path, 'it is corrupt, missing or outdated');
    try {
      await this.rebuilding(async () => {
        const machine = await this.rebuilt(index);
        if (!segment.isRetired) await this.store(segment, machine);
      });
      if (isDamaged && !segment.isRetired) observer.fileRepaired?.(path);
    } catch (error) {
      if (!segment.isRetired) observer.fileNotRepaired?.(path, messageOf(error));
      throw error;
    }
  }

  /** A start needs the newest checkpoint, or the one before if that is corrupt. A salvage may need the spare. */
  private isRequired(segment: Segment): boolean {
    return (
      !this.files.areSparse || this.files.isSpare(segment) || segment.tail.index >= this.segmentStart(this.through)
    );
  }

  /** Returns the state at the start of a segment without reading that segment's checkpoint. */
  private async rebuilt(index: LogIndex): Promise<StateMachine> {
    if (this.first?.index === index) return this.machine.decode(this.first.state);
    if (index <= this.parts.segments.oldest.before.index)
      throw new FlotillaError('DATA_LOSS', 'the records before it were deleted');
    const state = await this.stateAt(logIndex(index - 1));
    await this.replay(state, index);
    return state;
  }

  /** See `GroupLog.checkpointAt`. If a segment starts after `index`, it has a valid checkpoint file afterwards. */
  async at(index: LogIndex): Promise<Checkpoint> {
    const { segments, removals } = this.parts;
    this.files.pinnedThrough = Math.max(this.files.pinnedThrough, index);
    const find = (): Segment => {
      const segment = segments.lastWhere(({ before }) => before.index <= index);
      if (segment?.before.index !== index) throw positionRemovedError(index, (this.inner ?? segments.oldest).before);
      return segment;
    };
    return await removals.runRead(async () => {
      const inner = this.innerAt(index);
      if (inner !== undefined && this.segmentStart(index) !== index) return inner;
      const segment = find();
      const found = index === 0 ? this.machine.initial().encode() : await unlessDataLoss(this.files.read(segment));
      const state = found ?? (await this.rebuilding(async () => this.store(find(), await this.stateAt(index))));
      if (index > segments.oldest.before.index) await this.storeSpare(segment);
      return { ...originOf(segment.header), state: Uint8Array.from(state) };
    });
  }

  /** Rebuilds the checkpoint after a future first segment, from which a salvage starts if that segment is lost. */
  private async storeSpare(first: Segment): Promise<void> {
    const { files } = this;
    const { segments, settings } = this.parts;
    if (!files.areSparse || !settings.repair.disk.hasSpaceFor(files.bytesOf(first))) return;
    await this.rebuilding(async () => {
      const next = segments.includes(first) ? segments.following(first) : undefined;
      if (next === undefined || next.before.index > this.through || (await files.isExpected(next))) return;
      await unlessDataLoss(this.stateAt(next.before.index));
    });
  }

  /** See `LogCopies.roundEnd`. The newest gets a separate round, so that the replica also has the one before. */
  async roundEnd(after: LogIndex, through: LogIndex): Promise<RoundEnd | undefined> {
    const { segments, settings } = this.parts;
    const limit = Math.min(through, this.through);
    const stored: { segment: Segment; isFar: boolean }[] = [];
    let bytes = 0;
    for (const segment of segments.all.filter(({ before }) => before.index > after && before.index <= limit)) {
      if (stored.at(-2)?.isFar === true) break;
      bytes += segment.bytes;
      if ((await this.files.isExpected(segment)) && this.files.bytesOf(segment) > 0)
        stored.push({ segment, isFar: bytes >= LIMITS.logCopyRoundSegments * settings.segmentBytes });
    }
    const { segment } = stored.at(-2) ?? stored[0] ?? {};
    if (segment === undefined) return undefined;
    const checkpoint = { ...originOf(segment.header), state: await this.files.read(segment) };
    return { checkpoint, isLast: stored.length === 1 };
  }

  /** Like {@link segmentStart}, and makes sure that the log can start there. */
  async prepareStart(index: LogIndex): Promise<LogIndex> {
    const { files } = this;
    const start = this.segmentStart(index);
    const isStored = start <= files.pinnedThrough && files.bytesOf(this.parts.segments.beginningAfter(start)) > 0;
    if (files.areSparse && !isStored) await this.at(start);
    return start;
  }

  /**
   * Returns the state at a committed index at startup. Throws DATA_LOSS if the first checkpoint of the log is lost. The
   * scrub verifies those between the first and the newest.
   */
  async recover(index: LogIndex): Promise<StateMachine> {
    const { oldest } = this.parts.segments;
    if (oldest.before.index > 0) await this.files.read(oldest);
    await this.keepFirst();
    this.through = index;
    return await this.stateAt(index);
  }

  /** See `GroupLog.checkpointDue`. */
  due(from: LogIndex): LogIndex | undefined {
    const { segments } = this.parts;
    const done = Math.max(this.through, from - 1);
    if (segments.newest.before.index <= done) return undefined;
    const last = segments.lastWhere(({ before }) => before.index <= done);
    return (last === undefined ? segments.oldest : segments.following(last))?.before.index;
  }

  /** Writes the checkpoint of the segment that starts after `index`. */
  async add({ index, state }: IndexedState): Promise<void> {
    const segment = this.parts.segments.lastWhere(({ before }) => before.index <= index);
    // A rewrite may have merged the segment while its checkpoint was being encoded.
    if (segment?.before.index !== index) return;
    await this.files.write(segment, state);
    // A copy may have passed this checkpoint while it was being encoded.
    this.through = logIndex(Math.max(this.through, index));
    await this.files.thinNewest(this.through);
  }

  /** Deletes the checkpoints that the log can do without. */
  thin(): Promise<void> {
    return this.files.thinAll(this.through);
  }

  /** Resets the state after the log was replaced by one that starts with a checkpoint at `index`. */
  resetTo(index: LogIndex): void {
    this.cut(index);
    this.through = index;
  }

  /**
   * Returns the machine state at a committed index, by loading the newest valid checkpoint at or before it and
   * replaying the later records. Along the way, it rebuilds the checkpoints that should exist. Throws DATA_LOSS if it
   * needs the checkpoint at the start of the log and that is lost, because it cannot be rebuilt.
   */
  private async stateAt(index: LogIndex): Promise<StateMachine> {
    const { files } = this;
    const { segments } = this.parts;
    const earlier = segments.all.filter(({ before }) => before.index <= index);
    const lacking: Segment[] = [];
    for (const segment of earlier.toReversed()) {
      const reading = this.decodedAt(segment);
      const state = await (segment === earlier[0] ? reading : unlessDataLoss(reading));
      if (state === undefined) {
        lacking.unshift(segment);
        continue;
      }
      let gapBytes = segment.bytes;
      let stateBytes = files.bytesOf(segment);
      for (const next of lacking) {
        await this.replay(state, next.before.index);
        gapBytes += next.bytes;
        if (this.isRequired(next) || gapBytes > LIMITS.checkpointSpacing * stateBytes || (await files.isExpected(next)))
          [gapBytes, stateBytes] = [next.bytes, (await this.store(next, state)).byteLength];
      }
      await this.replay(state, index);
      return state;
    }
    throw positionRemovedError(index, segments.oldest.before);
  }

  private async decodedAt(segment: Segment): Promise<StateMachine> {
    // The state before record 1 is always the initial state.
    return segment.before.index === 0 ? this.machine.initial() : this.machine.decode(await this.files.read(segment));
  }

  private async replay(state: StateMachine, through: LogIndex): Promise<void> {
    const slices = new TimeSlicer(this.parts.settings.clock);
    while (state.appliedIndex < through) {
      const next = logIndex(state.appliedIndex + 1);
      const records = await this.read(next, through, LIMITS.readChunkBytes);
      present(records[0], `committed record ${next} is missing from the log`);
      for (const record of records) {
        if (slices.isDue) await slices.next();
        state.apply(record, sha256Hex);
      }
    }
  }

  private rebuilding<Result>(work: () => Promise<Result>): Promise<Result> {
    return this.rebuilds.run(() => this.parts.removals.runRead(work));
  }

  /** Purges the state first, because a running purge may already have passed this segment. */
  private async store(segment: Segment, machine: StateMachine): Promise<Uint8Array> {
    const { index } = segment.before;
    this.purgeState(machine);
    const steps = machine.encodeInSteps?.();
    const state = steps ? await runSliced(new TimeSlicer(this.parts.settings.clock), steps) : machine.encode();
    if (this.first?.index === index) this.first = { index, state };
    await this.files.write(segment, state);
    return state;
  }
}
