import type { TimeSlices } from '../../async/index.ts';
import { type LogIndex, logIndex } from '../../base/index.ts';
import {
  type AggregateSnapshot,
  decodeAggregateSnapshot,
  discardSnapshotsCommand,
  EMPTY_LEDGER,
  isPurgedSnapshot,
  NO_BOUND,
  SkippedSnapshot,
  snapshotBudget,
  snapshotBytes,
  snapshotCommand,
} from '../../state-machines/stream/index.ts';
import { UNSLICED } from '../base/ports.ts';
import { firstOf, retryIfOvertaken } from '../base/stream-group.ts';
import type { StreamOptions } from '../context/stream-options.ts';
import type { EventIndex } from '../event-index/index.ts';

export interface SnapshotSaveOptions {
  /** {@link AggregateSnapshots.generation} when the state was loaded, or 0 if that is unknown. */
  readonly generation?: number | undefined;
  /** Whether loads would use a stored snapshot. A snapshot that they would not trust is always replaced. */
  readonly isTrusted?: (stored: AggregateSnapshot) => boolean;
}

export type SaveOutcome = 'saved' | 'superseded' | SkippedSnapshot['outcome'];

/** The aggregate snapshots of a stream. They are only a cache, so a lookup never scans unindexed records. */
export class AggregateSnapshots {
  private readonly options: Pick<StreamOptions, 'group'>;
  private readonly index: EventIndex;

  constructor(options: AggregateSnapshots['options'], index: EventIndex) {
    this.options = options;
    this.index = index;
  }

  /** Whether a snapshot can be saved now and would then be found. */
  get isAvailable(): boolean {
    return this.index.actionFor('optional') === 'serve';
  }

  /** A number that changes whenever the snapshots are discarded. */
  get generation(): number {
    return (this.options.group.state.machine.snapshotLedger ?? EMPTY_LEDGER).validFrom;
  }

  /** The space that the snapshots take, and may take. */
  get usage(): { readonly bytes: number; readonly maxBytes: number } {
    const { snapshotLedger, settings } = this.options.group.state.machine;
    const budget = snapshotBudget(settings);
    return { bytes: snapshotBytes(snapshotLedger), maxBytes: Number.isSafeInteger(budget) ? budget : NO_BOUND };
  }

  /**
   * Returns the newest snapshot up to a committed record. Returns undefined if the snapshot was discarded or retention
   * removed one of its events.
   */
  async find(
    key: Uint8Array,
    through: LogIndex,
    slices: TimeSlices = UNSLICED,
  ): Promise<AggregateSnapshot | undefined> {
    const { group } = this.options;
    // A read that includes events after a discard must also observe that discard.
    await group.state.reached(through);
    const snapshot = await retryIfOvertaken(group, async () => {
      const found = await this.index.queryAvailable(through, (view) => {
        const { index, firstCounter } = firstOf(group);
        const from = Math.max(index + 1, this.generation);
        return view.newestSnapshot(key, { from, to: through }, firstCounter);
      });
      if (typeof found !== 'number') return found;
      await slices.reserve?.();
      const [record] = await group.read(logIndex(found), logIndex(found), 1);
      return record === undefined || isPurgedSnapshot(record.payload)
        ? undefined
        : decodeAggregateSnapshot(record.payload);
    });
    // Release 0.2.0 did not record who saved a snapshot, so that account may have been revoked.
    return snapshot?.account === undefined ? undefined : snapshot;
  }

  /** Appends a snapshot on the leader. */
  async save(snapshot: AggregateSnapshot, { generation, isTrusted }: SnapshotSaveOptions = {}): Promise<SaveOutcome> {
    const { group } = this.options;
    const stored = await this.find(snapshot.key, group.commitIndex);
    if (stored !== undefined && isTrusted?.(stored) !== false) {
      const lead = stored.lastId.counter - snapshot.lastId.counter;
      if (lead > 0 || (lead === 0 && Buffer.compare(stored.state, snapshot.state) === 0)) return 'superseded';
    }
    try {
      await group.execute(snapshotCommand(group.self, snapshot, generation));
      return 'saved';
    } catch (error) {
      if (error instanceof SkippedSnapshot) return error.outcome;
      throw error;
    }
  }

  /** Invalidates all snapshots, including pending saves from earlier loads. Must be called on the leader. */
  async discard(): Promise<void> {
    const { group } = this.options;
    await group.execute(discardSnapshotsCommand(group.self));
  }
}
