import { basename } from 'node:path';
import { SerialQueue, TimeSlicer } from '../../async/index.js';
import {
  type CounterSet,
  FlotillaError,
  LIMITS,
  type LogIndex,
  logIndex,
  messageOf,
  present,
} from '../../base/index.js';
import type { GroupLog, IndexedState, StateMachine, StoredMachine } from '../../raft-group/index.js';
import { type Checkpoint, sha256Hex } from '../../wire/index.js';
import { type Pace, unlessCorrupt, unlessDataLoss } from '../disk/index.js';
import {
  type CheckpointPlace,
  checkpointPath,
  originOf,
  readCheckpoint,
  type Segment,
  writeCheckpoint,
} from '../segment/index.js';
import { type LogParts, positionRemovedError } from './segment-list.js';

/** Manages the checkpoints of a log's segments, which determine where its prefix can be deleted. */
export class LogCheckpoints {
  private readonly parts: LogParts;
  private readonly machine: StoredMachine;
  private readonly read: GroupLog['read'];
  /** Every segment that starts at or before this index has a checkpoint. */
  private through = logIndex(0);
  /**
   * The checkpoint of a cut point (an index up to which the log can be deleted) that lies inside a segment. It is kept
   * in memory until the log starts there or later.
   */
  private inner: Checkpoint | undefined;
  /** The checkpoint at the start of a truncated log, which cannot be rebuilt from records. */
  private first: IndexedState | undefined;
  /** The indexes whose checkpoint has been written or read. Others may not exist yet. */
  private readonly stored = new Set<LogIndex>();
  private readonly writes = new SerialQueue();
  /** The index of the erasure record that is being purged, or that was purged last. */
  private erasureIndex = logIndex(0);
  private erasedRecords: CounterSet | undefined;
  private keepsErrors = true;
  /** The highest index that was passed to {@link at}. The Raft group may already treat it as the start of the log. */
  private requested = 0;

  constructor(parts: LogParts, machine: StoredMachine, read: GroupLog['read']) {
    this.parts = parts;
    this.machine = machine;
    this.read = read;
  }

  /** See `GroupLog.cutPoint`. */
  cutPoint(index: LogIndex): LogIndex {
    const start = this.segmentStart(index);
    const inner = this.inner?.before.index ?? start;
    return start < inner && inner <= index ? inner : start;
  }

  /** Returns the last index at or below `index` after which a segment with a checkpoint starts. */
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
      const machine = await this.stateAt(index);
      if (index < this.erasureIndex) machine.purge?.(sha256Hex, this.erasedRecords, this.keepsErrors);
      if (index > segments.oldest.before.index) this.inner = { state: machine.encode(), ...origin };
    });
  }

  /**
   * Removes erased data from a segment's checkpoint and from the checkpoints in memory, if they precede the erasure
   * record at `erasureIndex`.
   */
  async purge(segment: Segment, erasureIndex: LogIndex, erasedRecords?: CounterSet, keepsErrors = true): Promise<void> {
    const { index } = segment.before;
    this.erasureIndex = erasureIndex;
    this.erasedRecords = erasedRecords;
    this.keepsErrors = keepsErrors;
    if (this.inner !== undefined && this.inner.before.index < erasureIndex) {
      const machine = this.machine.decode(this.inner.state);
      if (machine.purge?.(sha256Hex, this.erasedRecords, this.keepsErrors) === true)
        this.inner = { ...this.inner, state: machine.encode() };
    }
    if (index === 0 || index >= erasureIndex) return;
    if (index > this.through)
      throw new FlotillaError('NOT_READY', `the checkpoint of ${segment.directory} is not written yet`);
    const machine = await this.parts.removals.runRead(() => this.stateAt(index));
    if (machine.purge?.(sha256Hex, this.erasedRecords, this.keepsErrors) !== true) return;
    const state = machine.encode();
    if (this.first?.index === index) this.first = { index, state };
    await this.write(segment, state);
  }

  /** @internal Whether a segment may be merged into the previous one, which removes its checkpoint. */
  isDispensable({ before }: Segment): boolean {
    return before.index > this.requested && before.index <= this.through;
  }

  innerAt(index: LogIndex): Checkpoint | undefined {
    return this.inner?.before.index === index ? this.inner : undefined;
  }

  /** Drops the in-memory state that is obsolete now that the log starts after `through`. */
  cut(through: LogIndex): void {
    if (this.inner !== undefined && this.inner.before.index <= through) this.inner = undefined;
    for (const index of this.stored) if (index < through) this.stored.delete(index);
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
    const state = await readCheckpoint(settings.disk, oldest).catch(() => undefined);
    this.first = state && { index, state };
  }

  /**
   * Verifies a segment's checkpoint. A corrupt one is restored from memory, or rebuilt from the previous checkpoint and
   * the records in between.
   */
  async scrub(segment: Segment, pace: Pace): Promise<void> {
    const { segments, removals, settings } = this.parts;
    const { observer } = settings.repair;
    const { index } = segment.before;
    const isKnown = this.stored.has(index) || segment === segments.oldest;
    if (index === 0 || (!isKnown && index > this.through)) return;
    const found = await unlessCorrupt(readCheckpoint(settings.disk, segment));
    if (found !== undefined) {
      this.stored.add(index);
      return await pace(found.byteLength);
    }
    if (segment.isRetired) return;
    const path = checkpointPath(segment.directory);
    // No checkpoint is due for a segment that is started exactly at the recovered commit index.
    const isDamaged = isKnown || (await settings.disk.list(segment.directory)).includes(basename(path));
    if (isDamaged) observer.fileDamaged?.(path, 'it is corrupt, missing or outdated');
    try {
      const state = await removals.runRead(() => this.rebuilt(index));
      if (segment.isRetired) return;
      await this.write(segment, state);
      if (isDamaged) observer.fileRepaired?.(path);
    } catch (error) {
      if (!segment.isRetired) observer.fileNotRepaired?.(path, messageOf(error));
      throw error;
    }
  }

  private async rebuilt(index: LogIndex): Promise<Uint8Array> {
    if (this.first?.index === index) return this.first.state;
    if (index <= this.parts.segments.oldest.before.index)
      throw new FlotillaError('DATA_LOSS', 'the records before it were deleted');
    const state = await this.stateAt(logIndex(index - 1));
    await this.replay(state, index);
    return state.encode();
  }

  /** See `GroupLog.checkpointAt`. */
  async at(index: LogIndex): Promise<Checkpoint> {
    const { segments, removals, settings } = this.parts;
    this.requested = Math.max(this.requested, index);
    return await removals.runRead(async () => {
      const inner = this.innerAt(index);
      if (inner !== undefined) return inner;
      const segment = segments.lastWhere(({ before }) => before.index <= index);
      if (segment?.before.index !== index) throw positionRemovedError(index, (this.inner ?? segments.oldest).before);
      // Prefer the stored checkpoint, because rebuilding a large state from earlier ones is slow.
      const found = await unlessDataLoss(readCheckpoint(settings.disk, segment));
      const state = found === undefined ? (await this.stateAt(index)).encode() : Uint8Array.from(found);
      return { ...originOf(segment.header), state };
    });
  }

  /**
   * Returns the state at a committed index at startup. Throws DATA_LOSS if the first checkpoint of the log is lost. The
   * scrub verifies those between the first and the newest.
   */
  async recover(index: LogIndex): Promise<StateMachine> {
    const { segments, settings } = this.parts;
    if (segments.oldest.before.index > 0) await readCheckpoint(settings.disk, segments.oldest);
    await this.keepFirst();
    const state = await this.stateAt(index);
    this.through = index;
    return state;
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
    await this.write(segment, state);
    this.through = index;
  }

  /** Resets the state after the log was replaced by one that starts with a checkpoint at `index`. */
  resetTo(index: LogIndex): void {
    this.cut(index);
    this.through = index;
  }

  /**
   * Returns the machine state at a committed index, by loading the newest valid checkpoint at or before it and
   * replaying the later records. Rebuilds missing or corrupt checkpoints along the way. Throws DATA_LOSS if it needs
   * the checkpoint at the start of the log and that is lost, because it cannot be rebuilt.
   */
  private async stateAt(index: LogIndex): Promise<StateMachine> {
    const [first, ...later] = this.parts.segments.all.filter(({ before }) => before.index <= index);
    const corrupt: CheckpointPlace[] = [];
    let state: StateMachine | undefined;
    for (const place of later.reverse()) {
      state = await unlessDataLoss(this.decodedAt(place));
      if (state !== undefined) break;
      corrupt.unshift(place);
    }
    state ??= await this.decodedAt(present(first, `no checkpoint before record ${index + 1}`));
    for (const place of corrupt) {
      await this.replay(state, place.before.index);
      await this.write(place, state.encode());
    }
    await this.replay(state, index);
    return state;
  }

  private async decodedAt(place: CheckpointPlace): Promise<StateMachine> {
    // The state before record 1 is always the initial state.
    if (place.before.index === 0) return this.machine.initial();
    const state = await readCheckpoint(this.parts.settings.disk, place);
    this.stored.add(place.before.index);
    return this.machine.decode(state);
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

  /** Writes are serialized, because two writes of the same checkpoint would share a temporary file. */
  private async write(place: CheckpointPlace, state: Uint8Array): Promise<void> {
    const { removals, settings } = this.parts;
    await this.writes.run(() => removals.runWrite(() => writeCheckpoint(settings.disk, place, state)));
    this.stored.add(place.before.index);
  }
}
