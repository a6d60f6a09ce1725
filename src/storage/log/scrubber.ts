import { FlotillaError, LIMITS } from '../../base/index.js';
import type { Clock, Timer } from '../../raft-group/index.js';
import { type Pace, systemCodeOf } from '../disk/index.js';
import type { RepairObserver } from '../segment/index.js';

/** Verifies some files and repairs them. A failed step does not prevent the next one. */
export type ScrubStep = (pace: Pace) => Promise<void>;

export interface ScrubberOptions {
  readonly clock: Clock;
  readonly observer: RepairObserver;
  /** Returns the steps of one round. */
  readonly steps: () => Iterable<ScrubStep>;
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
  private roundBytes = 0;
  private stopped = false;

  constructor(options: ScrubberOptions) {
    this.options = options;
  }

  start(): void {
    this.scheduleRound(LIMITS.scrubDelayMs);
  }

  /** Resolves when the read in flight has finished. */
  stop(): Promise<void> {
    this.stopped = true;
    this.timer?.cancel();
    this.wake();
    return this.running;
  }

  private scheduleRound(delayMs: number): void {
    this.timer = this.options.clock.after(delayMs, () => {
      this.running = this.round();
    });
  }

  private async round(): Promise<void> {
    this.roundBytes = 0;
    for (const step of this.options.steps()) {
      if (this.stopped) return;
      try {
        await step((bytes) => this.pace(bytes));
      } catch (error) {
        // Expected errors are ignored: corruption has already been reported, and a file that cannot be used now is
        // checked in the next round.
        if (!(error instanceof FlotillaError) && systemCodeOf(error) === undefined) throw error;
      }
    }
    const pauseMs = Math.max(LIMITS.scrubPauseMs, (this.roundBytes / 2 ** 30) * LIMITS.scrubPauseMsPerGiB);
    if (!this.stopped) this.scheduleRound(pauseMs);
  }

  private async pace(bytes: number): Promise<void> {
    if (bytes > 0 && !this.stopped) {
      this.roundBytes += bytes;
      this.options.observer.scrubbed(bytes);
      await new Promise<void>((resolve) => {
        this.wake = resolve;
        this.timer = this.options.clock.after((1000 * bytes) / LIMITS.scrubBytesPerSecond, resolve);
      });
    }
    if (this.stopped) throw new FlotillaError('SHUTTING_DOWN', 'the scrub has stopped');
  }
}
