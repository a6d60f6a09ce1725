import { basename } from 'node:path';
import { SerialQueue } from '../../async/index.ts';
import { LIMITS, type LogIndex } from '../../base/index.ts';
import {
  checkpointPath,
  readCheckpoint,
  readCheckpointBytes,
  type Segment,
  staggeredSegmentBytes,
  writeCheckpoint,
} from '../segment/index.ts';
import type { LogParts } from './segment-list.ts';

/** The checkpoint files of one log. Every segment gets one, and from cluster version 7 on, most lose it again. */
export class CheckpointFiles {
  /** The checkpoints up to this index stay, because the Raft group may already treat it as the start of the log. */
  pinnedThrough = 0;
  private readonly parts: LogParts;
  /** By index, the size of the state, or 0 if there is no file. Absent if this process has not seen a valid file. */
  private readonly sizes = new Map<LogIndex, number>();
  /** Keeps `sizes` in step with the files. Two writes of one checkpoint would also share a temporary file. */
  private readonly queue = new SerialQueue();

  constructor(parts: LogParts) {
    this.parts = parts;
  }

  /** Whether a segment may lack its checkpoint. */
  get areSparse(): boolean {
    return this.parts.settings.thinsCheckpoints?.() === true;
  }

  /** The size of a segment's stored state, or 0 if none is known. */
  bytesOf({ before }: Segment): number {
    return this.sizes.get(before.index) ?? 0;
  }

  /** Whether the segment is known to have no checkpoint, and may stay without one. */
  isThinned({ before }: Segment): boolean {
    return this.sizes.get(before.index) === 0 && this.areSparse;
  }

  /** Whether the segment is, or is about to be, the second of a truncated log. */
  isSpare({ before }: Segment): boolean {
    const { segments } = this.parts;
    const start = Math.max(this.pinnedThrough, segments.oldest.before.index);
    return start > 0 && segments.lastWhere((each) => each.before.index <= start)?.tail.index === before.index;
  }

  /** Whether the segment has a file, valid or not, or has lost one while the log was open. */
  async isExpected(segment: Segment): Promise<boolean> {
    await this.survey(segment);
    return this.sizes.get(segment.before.index) !== 0;
  }

  /** Throws DATA_LOSS if the checkpoint is missing or corrupt. */
  read(segment: Segment): Promise<Uint8Array> {
    const { removals, settings } = this.parts;
    return this.queue.run(async () => {
      const state = await removals.runRead(() => readCheckpoint(settings.disk, segment));
      this.sizes.set(segment.before.index, state.byteLength);
      return state;
    });
  }

  write(segment: Segment, state: Uint8Array): Promise<void> {
    const { removals, settings } = this.parts;
    return this.queue.run(async () => {
      await removals.runWrite(() => writeCheckpoint(settings.disk, segment, state));
      this.sizes.set(segment.before.index, state.byteLength);
    });
  }

  /** Call this when the log starts after `through`. */
  cut(through: LogIndex): void {
    for (const index of this.sizes.keys()) if (index < through) this.sizes.delete(index);
  }

  /** Deletes all surplus checkpoints up to an index, including those of earlier processes and releases. */
  async thinAll(through: LogIndex): Promise<void> {
    if (!this.areSparse) return;
    for (const segment of this.parts.segments.all.slice(1)) await this.survey(segment);
    for (const segment of this.surplus(through)) await this.remove(segment);
  }

  /** Deletes at most two, because the node's writes wait for this. */
  async thinNewest(through: LogIndex): Promise<void> {
    if (this.areSparse) for (const segment of this.surplus(through).slice(-2)) await this.remove(segment);
  }

  /**
   * A checkpoint is surplus if the gap that it leaves is short for its size, and the next one is at least a full
   * segment before the newest. A recent one therefore remains if the newest is corrupt, or its segment is merged.
   */
  private surplus(through: LogIndex): Segment[] {
    const { segments, settings } = this.parts;
    const stored: { segment: Segment; offset: number }[] = [];
    let logBytes = 0;
    for (const segment of segments.all) {
      if (segment !== segments.oldest && segment.before.index <= through && this.bytesOf(segment) > 0)
        stored.push({ segment, offset: logBytes });
      logBytes += segment.bytes;
    }
    const recent = (stored.at(-1)?.offset ?? 0) - staggeredSegmentBytes(settings.segmentBytes, segments.oldest.group);
    const surplus: Segment[] = [];
    let kept = 0;
    for (const [at, { segment, offset }] of stored.entries()) {
      const next = stored[at + 1]?.offset ?? Number.POSITIVE_INFINITY;
      const isNear = next - kept <= LIMITS.checkpointSpacing * this.bytesOf(segment);
      if (next <= recent && isNear && !this.isSpare(segment)) surplus.push(segment);
      else kept = offset;
    }
    return surplus;
  }

  private remove(segment: Segment): Promise<void> {
    const { removals, segments } = this.parts;
    const { index } = segment.before;
    return this.queue.run(async () => {
      if (index <= this.pinnedThrough || this.isSpare(segment) || this.isThinned(segment)) return;
      this.sizes.delete(index);
      await removals.runWrite(async () => {
        // A repair may have replaced the segment, and copied the file.
        const current = segments.lastWhere(({ before }) => before.index <= index);
        if (current?.before.index !== index || current.isRetired) return;
        await this.removeFiles(current);
        this.sizes.set(index, 0);
      });
    });
  }

  /** A purge skips a segment without a checkpoint, so no copy of one may remain, or return after a power cut. */
  private async removeFiles({ directory }: Segment): Promise<void> {
    const { disk } = this.parts.settings;
    await disk.remove(`${checkpointPath(directory)}.tmp`);
    await disk.remove(checkpointPath(directory));
    await disk.syncDirectory(directory);
  }

  /** Finds out whether a segment has a checkpoint, without reading the state. */
  private async survey(segment: Segment): Promise<void> {
    const { removals, settings } = this.parts;
    const { directory, before } = segment;
    const look = async (): Promise<void> => {
      if (this.sizes.has(before.index) || segment.isRetired) return;
      const name = basename(checkpointPath(directory));
      const names = await settings.disk.list(directory);
      const bytes = names.includes(name) ? await readCheckpointBytes(settings.disk, segment) : 0;
      if (bytes === 0 && names.includes(`${name}.tmp`)) await this.removeFiles(segment);
      if (bytes !== undefined) this.sizes.set(before.index, bytes);
    };
    if (!this.sizes.has(before.index)) await this.queue.run(() => removals.runRead(look));
  }
}
