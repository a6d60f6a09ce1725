import TinyQueue from 'tinyqueue';
import type { Clock, Timer } from '../../raft-group/index.ts';

const EPOCH_MS = 1_700_000_000_000;

interface PlannedEvent {
  readonly atMs: number;
  readonly sequence: number;
  readonly run: () => void;
}

/** Runs a callback after a delay, unless its process has died. */
export type Schedule = (delayMs: number, run: () => void) => void;

/** Simulated time. Events run in time order, with ties broken by the order in which they were scheduled. */
export class EventQueue {
  nowMs = 0;
  private readonly events = new TinyQueue<PlannedEvent>(
    [],
    (left, right) => left.atMs - right.atMs || left.sequence - right.sequence,
  );
  private sequence = 0;

  at(atMs: number, run: () => void): void {
    this.events.push({ atMs: Math.max(atMs, this.nowMs), sequence: this.sequence++, run });
  }

  after(delayMs: number, run: () => void): void {
    this.at(this.nowMs + delayMs, run);
  }

  /** The time of the next event, or Infinity if there is none. */
  get nextMs(): number {
    return this.events.peek()?.atMs ?? Number.POSITIVE_INFINITY;
  }

  runNext(): void {
    const first = this.events.pop();
    if (first === undefined) return;
    this.nowMs = first.atMs;
    first.run();
  }
}

export interface HostClockOptions {
  readonly queue: EventQueue;
  readonly schedule: Schedule;
  /** The speed of the monotonic clock relative to true time. */
  readonly rate: number;
  /** The offset of the wall clock from true time. */
  readonly offsetMs: () => number;
}

/** A host's monotonic clock, which drifts relative to other hosts, and its wall clock. */
export class HostClock implements Clock {
  private readonly options: HostClockOptions;
  /** A lower bound for `nowMs`, so that rounding never makes a timer appear to fire early. */
  private minMs = 0;

  constructor(options: HostClockOptions) {
    this.options = options;
  }

  nowMs(): number {
    return Math.max(this.minMs, this.options.queue.nowMs * this.options.rate);
  }

  utcMs(): number {
    return EPOCH_MS + Math.floor(this.options.queue.nowMs + this.options.offsetMs());
  }

  after(delayMs: number, run: () => void): Timer {
    let cancelled = false;
    const dueMs = this.nowMs() + delayMs;
    this.options.schedule(delayMs / this.options.rate, () => {
      if (cancelled) return;
      this.minMs = Math.max(this.minMs, dueMs);
      run();
    });
    return {
      cancel: () => {
        cancelled = true;
      },
    };
  }

  soon(run: () => void): void {
    this.options.schedule(0, run);
  }
}
