import { FlotillaError, LIMITS, type LogIndex } from '../../base/index.ts';
import type { GroupParts } from '../group-parts.ts';
import type { Timer } from '../ports.ts';

/** Deletes leading segments that are no longer needed and that a checkpoint covers. */
export class LogCompactor {
  private readonly parts: Pick<
    GroupParts,
    'group' | 'core' | 'log' | 'stored' | 'storage' | 'inbox' | 'observer' | 'state' | 'clock'
  >;
  private isCompacting = false;
  private reclaimTimer: Timer | undefined;
  /** The indexes that limited compaction at the last check. */
  private seen = { expendableIndex: -1, checkpointIndex: -1 };

  constructor(parts: LogCompactor['parts']) {
    this.parts = parts;
  }

  /** Starts a compaction if the expendable index or the durable checkpoint has changed. Called in every turn. */
  cut(): void {
    const { state } = this.parts;
    const { durableCheckpointIndex: checkpointIndex } = state;
    const { expendableIndex } = state.machine;
    const hasChanged = expendableIndex !== this.seen.expendableIndex || checkpointIndex !== this.seen.checkpointIndex;
    if (!hasChanged || this.isCompacting) return;
    this.seen = { expendableIndex, checkpointIndex };
    void this.compactSegments();
    this.planReclaim();
  }

  stop(): void {
    this.reclaimTimer?.cancel();
  }

  /**
   * Schedules the removal of expired records that remain in the first segment. The delay gives a busy stream time to
   * delete that segment as a whole instead.
   */
  private planReclaim(): void {
    const { group, core, state, stored, clock, inbox } = this.parts;
    // The cluster's log has no retention: each of its records is expendable as soon as it is applied.
    if (group === 0 || !inbox.isOpen || this.reclaimTimer !== undefined) return;
    if (state.machine.expendableIndex <= core.beginIndex || stored.storedBytes < LIMITS.reclaimedBytesMin) return;
    this.reclaimTimer = clock.after(LIMITS.reclaimDelayMs, () => {
      this.reclaimTimer = undefined;
      if (this.isCompacting) this.planReclaim();
      // Run a turn afterwards, to pick up any records that expired in the meantime.
      else void this.compactSegments(state.machine.expendableIndex).then(() => inbox.post());
    });
  }

  /**
   * Never rejects. Reads a segment's checkpoint before deleting the earlier segments, because a corrupt checkpoint
   * cannot be rebuilt without them.
   */
  private async compactSegments(wantedCutPoint?: LogIndex): Promise<void> {
    const { core, log, stored, group, storage, observer, inbox } = this.parts;
    this.isCompacting = true;
    try {
      if (wantedCutPoint !== undefined) await stored.addCutPoint?.(wantedCutPoint);
      for (let through = this.cutPoint(); through > core.beginIndex; through = this.cutPoint()) {
        const { before } = await stored.checkpointAt(through);
        if (!inbox.isOpen) break;
        // A snapshot may have replaced the log meanwhile.
        if (through <= core.beginIndex) continue;
        core.compactThrough(through);
        log.begin = before;
        storage.persist([{ group, records: [], cutThrough: through }]).catch((error: unknown) => inbox.fail(error));
      }
    } catch (error) {
      // The next compaction will try again.
      if (error instanceof FlotillaError) observer.cutFailed?.(error);
      else inbox.fail(error);
    }
    this.isCompacting = false;
  }

  private cutPoint(): LogIndex {
    const { state, stored } = this.parts;
    return stored.cutPoint(state.machine.expendableIndex);
  }
}
