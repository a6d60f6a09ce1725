import type { Clock } from '../../raft-group/index.ts';

/** Reading and verifying this many small records takes about 2 ms. */
const PART_RECORDS = 256;
const PAUSE_MS = 4;
/** A node counts as busy for this duration after a request. */
const BUSY_MS = 1000;

/** Counters that requests increase. */
interface Activity {
  readonly commitIndex: number;
  readonly startedReads: number;
}

/**
 * Paces the copy of a log. A command takes many event loop iterations, and a megabyte of small records would add tens
 * of milliseconds to each. A busy node therefore sends small parts, and pauses between them.
 */
export class BackupPace {
  private readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  private readonly activity: () => Activity;
  private seen: Activity;
  private busyUntilMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, 'nowMs' | 'after'>, activity: () => Activity) {
    this.clock = clock;
    this.activity = activity;
    this.seen = activity();
  }

  /** Waits until the next part is due, and returns its limit in records. `sent` is the size of the previous part. */
  async next(sent: number): Promise<number> {
    const { clock, seen } = this;
    if (sent >= PART_RECORDS && clock.nowMs() < this.busyUntilMs)
      await new Promise<void>((resolve) => clock.after(PAUSE_MS, resolve));
    this.seen = this.activity();
    const committed = this.seen.commitIndex - seen.commitIndex;
    if (committed > 0 || this.seen.startedReads > seen.startedReads) this.busyUntilMs = clock.nowMs() + BUSY_MS;
    // The limit grows with the rate of writes, so that they cannot outrun the backup.
    return clock.nowMs() < this.busyUntilMs ? PART_RECORDS + 2 * committed : Number.POSITIVE_INFINITY;
  }
}
