import { LIMITS } from '../../base/index.ts';

/**
 * Fires when a producer has waited too long for a response. Without a busy notice, the producer could not distinguish a
 * busy leader from a dead one, and would resend its batches through another node, adding to the load.
 */
export class BusyNoticeTimer {
  private readonly onOverdue: () => Promise<void>;
  /** When the wait began, on the monotonic clock. Undefined while no response is pending. */
  private sinceMs: number | undefined;
  /** Left running after a response, because an occasional idle check is cheaper than a timer per batch. */
  private timer: NodeJS.Timeout | undefined;

  /**
   * `onOverdue` is called after each `LIMITS.busyNoticeMs` without a response, and must not reject. It is awaited so
   * that notices do not pile up for a producer that is not reading.
   */
  constructor(onOverdue: () => Promise<void>) {
    this.onOverdue = onOverdue;
  }

  /** Records that a batch was accepted. */
  begin(): void {
    this.sinceMs ??= performance.now();
    this.timer ??= this.checkAfter(LIMITS.busyNoticeMs);
  }

  /** Records a response. `open` is the number of batches still pending. */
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
