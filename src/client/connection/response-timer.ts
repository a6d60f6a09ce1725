import { Alarm } from './alarm.js';

/** Fires when batches are in flight and no response has arrived for too long. */
export class ResponseTimer {
  private readonly overdueMs: (nowMs: number) => number;
  private readonly onOverdue: () => void;
  private readonly alarm = new Alarm(() => this.halfElapsed());
  private lateFromMs = Number.POSITIVE_INFINITY;
  /** The wait has two halves, so that responses that arrived while the event loop was blocked are read in between. */
  private secondHalfMs: number | undefined;

  constructor(overdueMs: (nowMs: number) => number, onOverdue: () => void) {
    this.overdueMs = overdueMs;
    this.onOverdue = onOverdue;
  }

  /** Whether half of the original timeout has elapsed, regardless of extensions. */
  get isLate(): boolean {
    return this.alarm.isSet && performance.now() >= this.lateFromMs;
  }

  /** Starts the timer, unless it is running. Called when a batch has been written to the connection. */
  readonly begin = (): void => {
    if (!this.alarm.isSet) this.restart(performance.now());
  };

  restart(nowMs: number, timeoutMs = this.overdueMs(nowMs)): void {
    this.lateFromMs = nowMs + timeoutMs / 2;
    this.wait(timeoutMs, nowMs);
  }

  /** Prolongs a running timer, because the leader is still working on the batches in flight. */
  extend(): void {
    const nowMs = performance.now();
    if (this.alarm.isSet) this.wait(this.overdueMs(nowMs), nowMs);
  }

  /** Stops the timer when no response is expected any longer. */
  end(): void {
    this.alarm.clear();
  }

  close(): void {
    this.alarm.close();
  }

  private wait(timeoutMs: number, nowMs: number): void {
    this.secondHalfMs = timeoutMs / 2;
    this.alarm.set(timeoutMs / 2, nowMs);
  }

  private halfElapsed(): void {
    const { secondHalfMs } = this;
    this.secondHalfMs = undefined;
    if (secondHalfMs === undefined) this.onOverdue();
    else this.alarm.set(secondHalfMs, performance.now());
  }
}
