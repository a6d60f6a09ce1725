import { FlotillaError, LIMITS } from '../../base/index.ts';
import type { Deadline } from '../../raft-group/index.ts';
import { NEVER_MS } from '../../state-machines/stream/index.ts';
import type { StreamOptions } from '../context/stream-options.ts';

type TimerOptions = Pick<StreamOptions, 'group' | 'clock' | 'deadlines' | 'streamObserver' | 'onFatal'>;

interface DueWork {
  /** The earliest time at which there is work, or `NEVER_MS`. */
  nextDueMs(): number;
  /** Does some of the work that is due by this time, and resolves when that has been applied. */
  release(reachedMs: number): Promise<void>;
  onPlanned?(waitMs: number): void;
}

/** Errors that are expected during a leader change. */
const EXPECTED: ReadonlySet<string> = new Set(['NOT_LEADER', 'NOT_READY', 'OUTCOME_UNKNOWN', 'SHUTTING_DOWN']);

/** Runs work on a stream's leader when the cluster's time reaches it, and retries after a failure. */
export class DueTimer {
  isFailing = false;
  private readonly options: TimerOptions;
  private readonly work: DueWork;
  private readonly deadline: Deadline;
  /** The due time for which the deadline is set. */
  private plannedMs = NEVER_MS;
  private pausedUntilMs = Number.NEGATIVE_INFINITY;
  private isReleasing = false;

  constructor(options: TimerOptions, work: DueWork) {
    this.options = options;
    this.work = work;
    this.deadline = options.deadlines.add(() => void this.wake());
  }

  /** Call after records were applied or the role changed. */
  plan(): void {
    const nextDueMs = this.work.nextDueMs();
    if (this.isReleasing || nextDueMs >= this.plannedMs) return;
    this.plannedMs = nextDueMs;
    const reachedMs = this.reachedMs();
    const waitMs = reachedMs === undefined ? LIMITS.scheduleIntervalMs : Math.max(0, nextDueMs - reachedMs);
    const { clock } = this.options;
    const wakeMs = clock.nowMs() + (clock.isExact === true ? waitMs : Math.min(waitMs, LIMITS.scheduleClockMs));
    this.deadline.set(Math.max(wakeMs, this.pausedUntilMs));
    this.work.onPlanned?.(waitMs);
  }

  stop(): void {
    this.deadline.cancel();
  }

  /**
   * Returns a time that both the event timestamps and the clocks of a majority have reached, so that one fast clock
   * cannot release events early.
   */
  reachedMs(): number | undefined {
    const { time } = this.options.group;
    const agreed = time.now();
    const stamp = time.stamp();
    return agreed && stamp && Math.floor(Math.min(agreed.earliestMs, stamp.timestampMs));
  }

  private async wake(): Promise<void> {
    const { clock } = this.options;
    this.isReleasing = true;
    this.pausedUntilMs = clock.nowMs() + LIMITS.scheduleIntervalMs;
    try {
      const reachedMs = this.reachedMs() ?? 0;
      while (this.work.nextDueMs() <= reachedMs) await this.work.release(reachedMs);
      this.isFailing = false;
    } catch (error) {
      this.failed(error);
      this.pausedUntilMs = clock.nowMs() + LIMITS.scheduleRetryMs;
    }
    this.isReleasing = false;
    this.plannedMs = NEVER_MS;
    this.plan();
  }

  private failed(error: unknown): void {
    const { onFatal, streamObserver } = this.options;
    if (!(error instanceof FlotillaError)) onFatal(error);
    else if (!this.isFailing && !EXPECTED.has(error.code)) {
      this.isFailing = true;
      streamObserver?.schedule?.releaseFailed(error);
    }
  }
}
