import { LIMITS } from '../../base/index.js';
import type { Clock, Timer } from '../ports.js';

/** One of those that share a timer: called back when its time has come. */
export interface Deadline {
  /** Replaces the time that was set before. Infinity: never. */
  set(dueMs: number): void;
  /** It never fires again. */
  cancel(): void;
}

/**
 * The next multiple of a period by the time of day, as a time of the monotonic clock. All nodes do their regular work
 * at these moments: an idle process pays more for waking up than for the work, and wakes once for all of it.
 */
export function nextTogetherMs(clock: Pick<Clock, 'nowMs' | 'utcMs'>, periodMs: number): number {
  const utcMs = clock.utcMs();
  // A timer that was set for this very multiple may fire a little early by the time of day.
  const nextMs = (Math.floor(utcMs / periodMs + 0.1) + 1) * periodMs;
  return clock.nowMs() + Math.ceil(nextMs - utcMs - 0.01);
}

interface Entry {
  dueMs: number;
  readonly onDue: () => void;
  readonly isOfGroup: boolean;
}

/**
 * The deadlines of all groups of a node, on one timer. Most are put off again and again, each by a message of its
 * leader, so the timer that runs is kept, and the deadlines are looked through only when it fires. Those of quiesced
 * groups are infinite, and are not among them.
 */
export class Deadlines {
  private readonly clock: Clock;
  /** A timer that fires later than this was held up, and with it the process. */
  private readonly lateMs: number;
  /** Those that are due at some time. */
  private readonly entries = new Set<Entry>();
  private running: { readonly timer: Timer; readonly firesMs: number } | undefined;
  private runsDue = false;
  /** Groups whose consensus has a deadline. */
  private groupsDue = 0;

  constructor(clock: Clock, lateMs: number) {
    this.clock = clock;
    this.lateMs = lateMs;
  }

  get awakeGroups(): number {
    return this.groupsDue;
  }

  /**
   * Puts a time off to the next multiple of a period where many groups are awake. What they send is then due together,
   * and shares its frames.
   */
  gathered(dueMs: number, periodMs: number): number {
    return this.groupsDue > LIMITS.awakeGroups ? Math.ceil(dueMs / periodMs) * periodMs : dueMs;
  }

  /** `isOfGroup`: it is that of a group's consensus, and not of what runs on the group. */
  add(onDue: () => void, { isOfGroup = false } = {}): Deadline {
    const entry: Entry = { dueMs: Number.POSITIVE_INFINITY, onDue, isOfGroup };
    let isCancelled = false;
    return {
      set: (dueMs) => {
        if (isCancelled) return;
        this.move(entry, dueMs);
        if (!this.runsDue) this.fireBy(dueMs);
      },
      cancel: () => {
        isCancelled = true;
        this.move(entry, Number.POSITIVE_INFINITY);
        if (this.entries.size === 0) this.stopTimer();
      },
    };
  }

  private move(entry: Entry, dueMs: number): void {
    const before = this.entries.size;
    if (dueMs === Number.POSITIVE_INFINITY) this.entries.delete(entry);
    else if (entry.dueMs === Number.POSITIVE_INFINITY) this.entries.add(entry);
    if (entry.isOfGroup) this.groupsDue += this.entries.size - before;
    entry.dueMs = dueMs;
  }

  private get earliestMs(): number {
    let earliestMs = Number.POSITIVE_INFINITY;
    for (const { dueMs } of this.entries) if (dueMs < earliestMs) earliestMs = dueMs;
    return earliestMs;
  }

  private fireBy(dueMs: number): void {
    if (dueMs === Number.POSITIVE_INFINITY || (this.running !== undefined && this.running.firesMs <= dueMs)) return;
    this.stopTimer();
    const timer = this.clock.after(Math.max(0, dueMs - this.clock.nowMs()), () => this.onTimer());
    this.running = { timer, firesMs: dueMs };
  }

  private stopTimer(): void {
    this.running?.timer.cancel();
    this.running = undefined;
  }

  /**
   * A timer that fires late says that this process was held up, and then the
   * heartbeats that prove a leader's health may be waiting unread: they are
   * taken in before the time counts.
   */
  private onTimer(): void {
    this.running = undefined;
    const lateMs = this.clock.nowMs() - this.earliestMs;
    if (lateMs < this.lateMs) this.runDue();
    else this.clock.soon(() => this.clock.soon(() => this.runDue()));
  }

  /** All that are due in one turn, so that what they send travels together. */
  private runDue(): void {
    const nowMs = this.clock.nowMs();
    this.runsDue = true;
    // A copy: one that sets itself anew is not met again.
    for (const entry of [...this.entries]) {
      if (entry.dueMs > nowMs) continue;
      this.move(entry, Number.POSITIVE_INFINITY);
      entry.onDue();
    }
    this.runsDue = false;
    this.fireBy(this.earliestMs);
  }
}
