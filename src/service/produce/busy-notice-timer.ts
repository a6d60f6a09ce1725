import { LIMITS } from '../../base/index.js';

/**
 * Tells when a producer has waited for a while without any answer. The producer can't tell a busy leader from a silent
 * one: it would send its batches again by way of another node, and so add to the load that delays them.
 */
export class BusyNoticeTimer {
  private readonly onOverdue: () => Promise<void>;
  /** Monotonic; undefined while nothing is owed. */
  private sinceMs: number | undefined;
  /** It outlasts the answers: a timer for each batch would cost more than one that finds nothing to do. */
  private timer: NodeJS.Timeout | undefined;

  /**
   * `onOverdue` is called after each `LIMITS.busyNoticeMs` without an answer, and must not reject. It is awaited: a
   * producer that reads nothing must not have notices pile up.
   */
  constructor(onOverdue: () => Promise<void>) {
    this.onOverdue = onOverdue;
  }

  /** A batch was taken in. */
  begin(): void {
    this.sinceMs ??= performance.now();
    this.timer ??= this.checkAfter(LIMITS.busyNoticeMs);
  }

  /** A batch was answered, and so many are still open. */
  answered(open: number): void {
    this.sinceMs = open > 0 ? performance.now() : undefined;
  }

  private checkAfter(delayMs: number): NodeJS.Timeout {
    return setTimeout(() => void this.check(), Math.ceil(delayMs)).unref();
  }

  private async check(): Promise<void> {
    if (this.sinceMs === undefined) {
      this.timer = undefined;
      return;
    }
    const leftMs = this.sinceMs + LIMITS.busyNoticeMs - performance.now();
    if (leftMs <= 0) await this.onOverdue();
    this.timer = this.checkAfter(leftMs > 0 ? leftMs : LIMITS.busyNoticeMs);
  }
}
