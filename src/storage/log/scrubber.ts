import { FlotillaError, LIMITS, type LogIndex, logIndex } from '../../base/index.js';
import type { Clock, Timer } from '../../raft-group/index.js';
import { systemCodeOf } from '../disk/index.js';
import type { HealingObserver } from '../segment/index.js';
import type { SegmentedLog } from './segmented-log.js';

/** Verifies what it reads, and mends what is damaged. */
type ScrubbedLog = Pick<SegmentedLog, 'sealedRanges' | 'scrubFiles' | 'read' | 'removeObsoleteFiles'>;

export interface ScrubberOptions {
  readonly clock: Clock;
  readonly observer: HealingObserver;
  /** As they are at the beginning of a round. */
  readonly logs: () => readonly ScrubbedLog[];
}

/**
 * Reads all segments in the background, over and over, so that damage is
 * found, and mended from other nodes, while these still have the records. What
 * is read may come from the operating system's memory: then it is that which was
 * verified, and the disk in a later round.
 */
export class Scrubber {
  private readonly options: ScrubberOptions;
  private timer: Timer | undefined;
  private wake: () => void = () => undefined;
  private running: Promise<void> = Promise.resolve();
  private stopped = false;

  constructor(options: ScrubberOptions) {
    this.options = options;
  }

  start(): void {
    this.planRound(LIMITS.scrubDelayMs);
  }

  /** Begins nothing more. Resolves when the read that was under way is over. */
  stop(): Promise<void> {
    this.stopped = true;
    this.timer?.cancel();
    this.wake();
    return this.running;
  }

  private planRound(delayMs: number): void {
    this.timer = this.options.clock.after(delayMs, () => {
      this.running = this.round();
    });
  }

  private async round(): Promise<void> {
    // They only take up space, so a failure can wait for the next round.
    for (const log of this.options.logs()) if (!this.stopped) await log.removeObsoleteFiles().catch(() => undefined);
    for (const log of this.options.logs()) if (!this.stopped) await this.verifyFiles(log);
    for (const log of this.options.logs()) {
      for (const { from, to } of log.sealedRanges()) await this.verify(log, from, to);
    }
    if (!this.stopped) this.planRound(LIMITS.scrubPauseMs);
  }

  private async verifyFiles(log: ScrubbedLog): Promise<void> {
    const bytes = await log.scrubFiles().catch((error: unknown) => {
      // Corruption has been reported, and a file that cannot be opened now can wait for the next round.
      if (error instanceof FlotillaError || systemCodeOf(error) !== undefined) return 0;
      throw error;
    });
    if (bytes === 0) return;
    this.options.observer.scrubbed(bytes);
    await this.pause((1000 * bytes) / LIMITS.scrubBytesPerSecond);
  }

  private async verify(log: ScrubbedLog, from: LogIndex, to: LogIndex): Promise<void> {
    try {
      for (let next = from; next <= to && !this.stopped; ) {
        const records = await log.read(next, to, LIMITS.scrubReadBytes);
        const last = records.at(-1);
        if (last === undefined) return;
        const bytes = records.reduce((sum, record) => sum + record.bytes.byteLength, 0);
        this.options.observer.scrubbed(bytes);
        next = logIndex(last.index + 1);
        await this.pause((1000 * bytes) / LIMITS.scrubBytesPerSecond);
      }
    } catch (error) {
      // It was given up or truncated meanwhile, or is damaged for good, which has been told.
      if (!(error instanceof FlotillaError)) throw error;
    }
  }

  private async pause(delayMs: number): Promise<void> {
    if (this.stopped) return;
    await new Promise<void>((resolve) => {
      this.wake = resolve;
      this.timer = this.options.clock.after(delayMs, resolve);
    });
  }
}
