import { FlotillaError, LIMITS } from '../../base/index.ts';
import type { Clock, Timer } from '../../raft-group/index.ts';
import { type Pace, systemCodeOf } from '../disk/index.ts';
import type { RepairObserver } from '../segment/index.ts';

/** Verifies some files and repairs them. A failed step does not prevent the next one. */
export type ScrubStep = (pace: Pace) => Promise<void>;

export interface ScrubPlan {
  /** The steps that start each round. Their cost does not depend on the length of the logs. */
  everyRound(): Iterable<ScrubStep>;
  /** All other steps. One pass over them can take many rounds. */
  history(): Iterable<ScrubStep>;
  /** The total size of the node's records. */
  logBytes(): number;
}

export interface ScrubberOptions {
  readonly clock: Clock;
  readonly observer: RepairObserver;
  readonly plan: ScrubPlan;
}

/**
 * Verifies a node's files in the background, so that corruption is repaired while memory or other nodes still have a
 * copy. It bypasses the caches of this process, but reads may come from the operating system's page cache.
 */
export class Scrubber {
  private readonly options: ScrubberOptions;
  private timer: Timer | undefined;
  private wake: () => void = () => undefined;
  private running: Promise<void> = Promise.resolve();
  /** How much of the history this round may still read. */
  private leftBytes = 0;
  /** Where a long pass starts, from 0 to 1. It varies, so that frequent restarts do not repeat the same part. */
  private startShare = 0;
  private stopped = false;

  constructor(options: ScrubberOptions) {
    this.options = options;
  }

  start(): void {
    this.startShare = (this.options.clock.utcMs() % 1000) / 1000;
    this.schedulePass(LIMITS.scrubDelayMs);
  }

  /** Resolves when the read in flight has finished. */
  stop(): Promise<void> {
    this.stopped = true;
    this.timer?.cancel();
    this.wake();
    return this.running;
  }

  private schedulePass(delayMs: number): void {
    this.timer = this.options.clock.after(delayMs, () => {
      this.running = this.pass();
    });
  }

  private async pass(): Promise<void> {
    const { plan } = this.options;
    await this.startRound();
    const steps = [...plan.history()];
    const start = plan.logBytes() > this.leftBytes ? Math.floor(this.startShare * steps.length) : 0;
    await this.run([...steps.slice(start), ...steps.slice(0, start)], (bytes) => this.paceHistory(bytes));
    if (!this.stopped) this.schedulePass(LIMITS.scrubPauseMs);
  }

  private async startRound(): Promise<void> {
    const { plan } = this.options;
    this.leftBytes = Math.max(LIMITS.scrubRoundBytes, plan.logBytes() / LIMITS.scrubRoundsMax);
    await this.run(plan.everyRound(), (bytes) => this.pace(bytes));
  }

  private async run(steps: Iterable<ScrubStep>, pace: Pace): Promise<void> {
    for (const step of steps) {
      if (this.stopped) return;
      try {
        await step(pace);
      } catch (error) {
        // Expected errors are ignored: corruption has already been reported, and a file that cannot be used now is
        // checked again later.
        if (!(error instanceof FlotillaError) && systemCodeOf(error) === undefined) throw error;
      }
    }
  }

  private async paceHistory(bytes: number): Promise<void> {
    await this.pace(bytes);
    this.leftBytes -= bytes;
    if (this.leftBytes > 0) return;
    await this.sleep(LIMITS.scrubPauseMs);
    await this.startRound();
  }

  private pace(bytes: number): Promise<void> {
    if (bytes > 0 && !this.stopped) this.options.observer.scrubbed(bytes);
    return this.sleep((1000 * bytes) / LIMITS.scrubBytesPerSecond);
  }

  private async sleep(durationMs: number): Promise<void> {
    if (durationMs > 0 && !this.stopped)
      await new Promise<void>((resolve) => {
        this.wake = resolve;
        this.timer = this.options.clock.after(durationMs, resolve);
      });
    if (this.stopped) throw new FlotillaError('SHUTTING_DOWN', 'the scrub has stopped');
  }
}
