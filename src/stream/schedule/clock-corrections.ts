/** Handles recurring schedules whose next time was computed while the clocks were ahead. */
import { FlotillaError } from '../../base/index.ts';
import { trustMs } from '../../raft-group/index.ts';
import type { RecurringSchedule, Timing } from '../../state-machines/stream/index.ts';
import type { StreamOptions } from '../context/stream-options.ts';
import { firstOccurrence } from './occurrences.ts';

/** How far a schedule's next time may be off, in either direction, before it counts as stopped. */
export const SCHEDULE_MARGIN_MS = 60_000;

/** Evaluating every cron expression at every check would be slow. */
const upcoming = new WeakMap<Timing, { readonly afterMs: number; readonly firstMs: number }>();

/** Whether the next run is later than that of a schedule that starts now. */
function isAhead({ timing, nextMs }: RecurringSchedule, nowMs: number): boolean {
  const afterMs = Math.ceil(nowMs) + SCHEDULE_MARGIN_MS;
  if (nextMs <= afterMs) return false;
  if ('everyMs' in timing) return nextMs > firstOccurrence(timing, afterMs);
  const known = upcoming.get(timing);
  if (known !== undefined && known.afterMs <= afterMs && afterMs < known.firstMs) return nextMs > known.firstMs;
  try {
    const firstMs = firstOccurrence(timing, afterMs);
    upcoming.set(timing, { afterMs, firstMs });
    return nextMs > firstMs;
  } catch (error) {
    // A timing that this node cannot evaluate is paused when it becomes due.
    if (error instanceof FlotillaError) return false;
    throw error;
  }
}

type Move = (schedule: RecurringSchedule, nextMs: number) => Promise<void>;

/**
 * Finds the schedules that are ahead, and continues intervals from the corrected time. It waits first, because the
 * clocks may just as well be wrong now, which would cause an extra run. A cron schedule never moves back, or an
 * occurrence could run twice.
 */
export class ScheduleCorrector {
  private readonly options: Pick<StreamOptions, 'group' | 'clock' | 'budget' | 'onFatal'>;
  private readonly move: Move;
  /** The monotonic time since which a schedule has been ahead. */
  private readonly sinceMs = new WeakMap<RecurringSchedule, number>();
  private isChecking = false;

  constructor(options: ScheduleCorrector['options'], move: Move) {
    this.options = options;
    this.move = move;
  }

  /** The result of the last check. */
  isAhead(schedule: RecurringSchedule): boolean {
    return this.sinceMs.has(schedule);
  }

  async check(schedules: readonly RecurringSchedule[]): Promise<void> {
    const { group, clock, budget, onFatal } = this.options;
    const latestMs = group.time.now()?.latestMs;
    const checkedMs = clock.nowMs();
    if (this.isChecking || clock.isExact === true || latestMs === undefined) return;
    this.isChecking = true;
    try {
      for (const schedule of schedules) {
        if (budget.slices.isDue) await budget.slices.next();
        const { timing } = schedule;
        if (!isAhead(schedule, latestMs)) {
          this.sinceMs.delete(schedule);
          continue;
        }
        const sinceMs = this.sinceMs.getOrInsert(schedule, checkedMs);
        const waitedMs = checkedMs - sinceMs;
        if ('everyMs' in timing && waitedMs >= trustMs(timing.everyMs))
          await this.move(schedule, Math.ceil(latestMs + Math.max(0, timing.everyMs - waitedMs)));
      }
    } catch (error) {
      // The next check retries.
      if (!(error instanceof FlotillaError)) onFatal(error);
    }
    this.isChecking = false;
  }
}
