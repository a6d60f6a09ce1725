import type { Clock, Timer } from '../../raft-group/index.ts';

export interface Pacing {
  /** The minimum time from a round that woke this many consumers to the next round. */
  pauseMs(woken: number): number;
  /** The number of consumers to wake in one event loop iteration. */
  readonly perIteration: number;
}

interface Sleeper {
  wake(): void;
}

const RESOLVED = Promise.resolve();
/** The share of a pause after which {@link Pacer.onCommit} ends it. */
const EARLIEST_SHARE = 0.7;

/** Wakes consumers in rounds. During the pause after a round, they collect events that then share a message. */
export class Pacer {
  private readonly clock: Clock;
  private readonly pacing: Pacing;
  private readonly due = new Set<Sleeper>();
  private state: 'idle' | 'pausing' | 'waking' = 'idle';
  private timer: Timer | undefined;
  private pausedUntilMs = 0;
  private earliestMs = 0;

  constructor(clock: Clock, pacing: Pacing) {
    this.clock = clock;
    this.pacing = pacing;
  }

  /** Whether a consumer that is added now has to wait. */
  get isPausing(): boolean {
    return this.state === 'pausing' || this.pausedUntilMs > this.clock.nowMs();
  }

  add(sleeper: Sleeper): void {
    this.due.add(sleeper);
    if (this.state === 'idle') this.planRound();
  }

  delete(sleeper: Sleeper): void {
    this.due.delete(sleeper);
  }

  /** Ends the current pause. */
  hurry(): void {
    this.pausedUntilMs = 0;
    if (this.state !== 'pausing') return;
    this.timer?.cancel();
    this.startRound();
  }

  /** Ends a pause that is nearly over, so that the round shares its messages with the receipts of this commit. */
  onCommit(): void {
    if (this.state === 'pausing' && this.clock.nowMs() >= this.earliestMs) this.hurry();
  }

  private planRound(): void {
    const waitMs = this.pausedUntilMs - this.clock.nowMs();
    this.state = waitMs < 1 ? 'waking' : 'pausing';
    // Without a pause, the round still starts after the current turn, so that it includes all of its consumers.
    if (waitMs < 1) void RESOLVED.then(this.startRound);
    else this.timer = this.clock.after(Math.round(waitMs), this.startRound);
  }

  private readonly startRound = (): void => {
    this.state = 'waking';
    const nowMs = this.clock.nowMs();
    const pauseMs = this.pacing.pauseMs(this.due.size);
    this.pausedUntilMs = nowMs + pauseMs;
    this.earliestMs = nowMs + EARLIEST_SHARE * pauseMs;
    this.wakeSome(this.due.size);
  };

  private wakeSome(remaining: number): void {
    const count = Math.min(remaining, this.pacing.perIteration);
    let woken = 0;
    for (const sleeper of this.due) {
      if (woken++ === count) break;
      this.due.delete(sleeper);
      sleeper.wake();
    }
    if (remaining > count) this.clock.soon(() => this.wakeSome(remaining - count));
    else if (this.due.size > 0) this.planRound();
    else this.state = 'idle';
  }
}
