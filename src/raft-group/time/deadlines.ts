import { LIMITS } from '../../base/index.ts';
import type { Clock, Timer } from '../ports.ts';

/** A resettable callback on the shared timer. */
export interface Deadline {
  /** Replaces the previous due time. Infinity disarms the deadline. */
  set(dueMs: number): void;
  /** Disables the deadline permanently. */
  cancel(): void;
}

/**
 * Returns the next wall-clock multiple of `periodMs`, as a monotonic time. All nodes align their periodic work to these
 * moments, because waking an idle process costs more than the work itself.
 */
export function nextAlignedMs(clock: Pick<Clock, 'nowMs' | 'utcMs'>, periodMs: number): number {
  const utcMs = clock.utcMs();
  // A timer set for the current multiple may fire slightly early by the wall clock.
  const nextMs = (Math.floor(utcMs / periodMs + 0.1) + 1) * periodMs;
  return clock.nowMs() + Math.ceil(nextMs - utcMs - 0.01);
}

interface Entry {
  dueMs: number;
  readonly onDue: () => void;
  readonly isOfGroup: boolean;
}

/**
 * Runs the deadlines of all Raft groups of a node on one timer. Most deadlines are postponed by every message from a
 * leader, so the timer is not reset, and the deadlines are scanned only when it fires. Quiesced groups have infinite
 * deadlines, which are not stored.
 */
export class Deadlines {
  private readonly clock: Clock;
  /** A timer that fires later than this indicates that the process was stalled. */
  private readonly lateMs: number;
  /** The entries with a finite deadline. */
  private readonly entries = new Set<Entry>();
  private running: { readonly timer: Timer; readonly firesMs: number } | undefined;
  private runsDue = false;
  /** The number of Raft groups with a pending heartbeat or election deadline. */
  private groupsDue = 0;

  constructor(clock: Clock, lateMs: number) {
    this.clock = clock;
    this.lateMs = lateMs;
  }

  get awakeGroups(): number {
    return this.groupsDue;
  }

  /**
   * Rounds `dueMs` up to a multiple of `periodMs` if many Raft groups are awake, so that their messages share frames.
   */
  coalesced(dueMs: number, periodMs: number): number {
    return this.groupsDue > LIMITS.awakeGroups ? Math.ceil(dueMs / periodMs) * periodMs : dueMs;
  }

  /** `isOfGroup` marks a Raft group's heartbeat or election deadline, which counts towards `awakeGroups`. */
  add(onDue: () => void, { isOfGroup = false } = {}): Deadline {
    const entry: Entry = { dueMs: Number.POSITIVE_INFINITY, onDue, isOfGroup };
    let isCancelled = false;
    return {
      set: (dueMs) => {
        if (isCancelled || dueMs === entry.dueMs) return;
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
   * If the timer is late, the process was stalled and heartbeats from a healthy leader may still be unread. They are
   * processed before any deadline expires.
   */
  private onTimer(): void {
    this.running = undefined;
    const lateMs = this.clock.nowMs() - this.earliestMs;
    if (lateMs < this.lateMs) this.runDue();
    else this.clock.soon(() => this.clock.soon(() => this.runDue()));
  }

  /** Runs all due entries in one event loop iteration, so that their messages share frames. */
  private runDue(): void {
    const nowMs = this.clock.nowMs();
    this.runsDue = true;
    // Iterate over a copy, so that an entry that re-arms itself is not visited again.
    for (const entry of [...this.entries]) {
      if (entry.dueMs > nowMs) continue;
      this.move(entry, Number.POSITIVE_INFINITY);
      entry.onDue();
    }
    this.runsDue = false;
    this.fireBy(this.earliestMs);
  }
}
