import { LIMITS, messageOf } from '../../base/index.ts';
import type { DiskPressure } from '../../raft/index.ts';
import type { Clock, Logger, Timer } from '../../raft-group/index.ts';
import { type BallastFile, bytesToOpen } from './ballast-file.ts';

/** The storage statistics that the guard needs. */
export interface StorageActivity {
  /** The total bytes of records written so far. */
  readonly bytesWritten: number;
  /** Whether no write is running or queued. */
  readonly isIdle: boolean;
}

/** Measures a disk and reserves space on it. */
export type Ballast = Pick<
  BallastFile,
  'bytes' | 'freeBytes' | 'journaledBytes' | 'largestLogBytes' | 'ensureFree' | 'missingBytes' | 'refill'
>;

export interface SpaceGuardOptions {
  readonly ballast: Ballast;
  readonly storage: StorageActivity;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly segmentBytes: number;
  /** The value of --min-free-space. Default: the space needed for two segments. */
  readonly minFreeBytes: number | undefined;
}

/**
 * Hysteresis factor. Free space must reach this multiple of a threshold to clear the pressure, which prevents flapping.
 */
const HYSTERESIS_FACTOR = 1.25;

/** The worst-case fill rate, 4 GB/s. The next poll happens before that rate could use up the spare space. */
const FILLING_BYTES_PER_MS = 4_000_000;
const LONGEST_PAUSE_MS = 5000;

/**
 * Monitors free disk space, so that the node stops accepting events before a write fails and stops it. The file system
 * is polled periodically, and bytes accepted since the last poll count as used.
 *
 * Pressure is `low` below the threshold and `full` below half of it (see src/raft/disk-pressure.ts). The remaining half
 * is reserved for operations that must continue, mainly opening segments for reads.
 */
export class SpaceGuard {
  private readonly options: SpaceGuardOptions;
  private measuredFree = Number.POSITIVE_INFINITY;
  /** The total bytes of accepted records. `measuredBytes` is the part that the last measurement already reflects. */
  private acceptedBytes = 0;
  private measuredBytes = 0;
  private threshold = 0;
  private state: DiskPressure = 'ok';
  private onChange: (level: DiskPressure) => void = () => undefined;
  private checking: Promise<void> | undefined;
  private timer: Timer | undefined;
  private stopped = false;

  private constructor(options: SpaceGuardOptions) {
    this.options = options;
  }

  /** Takes the first measurement, and keeps polling until stopped. */
  static async start(options: SpaceGuardOptions): Promise<SpaceGuard> {
    const guard = new SpaceGuard(options);
    await guard.check();
    return guard;
  }

  /** The current estimate of the disk pressure. */
  get pressure(): DiskPressure {
    this.updatePressure();
    return this.state;
  }

  /** Sets the callback for pressure changes. It may be called synchronously while a record is being accepted. */
  onPressure(listener: (level: DiskPressure) => void): void {
    this.onChange = listener;
  }

  /**
   * The measured free space minus pending writes, journaled records that must still be flushed, and the ballast's
   * deficit. Space released from the ballast at startup is meant for reads, not for new events.
   */
  get freeBytes(): number {
    const { journaledBytes, missingBytes } = this.options.ballast;
    return this.measuredFree - (this.acceptedBytes - this.measuredBytes) - journaledBytes - missingBytes;
  }

  /** The free space below which the pressure is `low`. */
  get thresholdBytes(): number {
    return this.threshold;
  }

  /** Warnings for the operator. Empty if there is enough space. */
  get warnings(): string[] {
    if (this.pressure === 'ok') return [];
    const mebibytes = (bytes: number): string => `${(Math.max(0, bytes) / 2 ** 20).toFixed(1)} MiB`;
    return [
      `the disk is nearly full: ${mebibytes(this.freeBytes)} are free, ` +
        `and appends are rejected below ${mebibytes(this.threshold)}`,
    ];
  }

  get ballastBytes(): number {
    return this.options.ballast.bytes;
  }

  /** Accounts for a record of this size that was appended to one of the node's logs. */
  take(bytes: number): void {
    this.acceptedBytes += bytes;
    this.updatePressure();
    if (this.acceptedBytes - this.measuredBytes > Math.min(LIMITS.spaceCheckBytes, this.threshold / 8))
      void this.check();
  }

  async stop(): Promise<void> {
    this.stopped = true;
    this.timer?.cancel();
    await this.checking;
  }

  /** Never rejects. A failed measurement is logged, and the previous value is kept. */
  private check(): Promise<void> {
    if (this.stopped) return Promise.resolve();
    this.checking ??= this.measure().finally(() => {
      this.checking = undefined;
      this.timer?.cancel();
      if (!this.stopped) this.timer = this.options.clock.after(this.pauseMs, () => void this.check());
    });
    return this.checking;
  }

  /** The poll interval. Polling detects other programs that fill the disk, but each poll wakes an idle node. */
  private get pauseMs(): number {
    const fillingMs = (this.freeBytes - this.threshold) / FILLING_BYTES_PER_MS;
    return Math.min(Math.max(LIMITS.spaceCheckMs, fillingMs), LONGEST_PAUSE_MS);
  }

  private async measure(): Promise<void> {
    const { storage, ballast, segmentBytes, minFreeBytes, logger } = this.options;
    // Records that were truncated before being written never will be. If the storage is idle, none are pending.
    const written = storage.isIdle ? this.acceptedBytes : Math.min(this.acceptedBytes, storage.bytesWritten);
    try {
      this.measuredFree = await ballast.freeBytes();
      this.measuredBytes = written;
      this.threshold = minFreeBytes ?? 2 * bytesToOpen(Math.max(segmentBytes, ballast.largestLogBytes));
      this.updatePressure();
      // The ballast's deficit already counts as used, so refilling it does not reduce the space for events.
      if (ballast.missingBytes > 0) this.measuredFree -= await ballast.refill();
    } catch (error) {
      logger.warn({ reason: messageOf(error) }, 'failed to measure free disk space');
    }
  }

  /** Recomputes the pressure and reports any change. */
  private updatePressure(): void {
    const next = pressureOf(this.freeBytes, this.threshold, this.state);
    if (next !== this.state) this.changed(next);
  }

  private changed(next: DiskPressure): void {
    const fields = { freeBytes: Math.max(0, this.freeBytes), minFreeBytes: this.threshold };
    const { logger } = this.options;
    this.state = next;
    this.onChange(next);
    if (next === 'ok') logger.info(fields, 'disk space is available again; accepting appends');
    else if (next === 'low')
      logger.warn(
        fields,
        'the disk is nearly full; rejecting appends as leader and transferring leadership ' +
          'if possible. Free up disk space',
      );
    else
      logger.error(
        fields,
        'the disk is critically full; rejecting new events, but still serving elections and reads. Free up disk space',
      );
  }
}

/** `now` is the current level. Leaving a level requires more free space than entering it. */
function pressureOf(freeBytes: number, threshold: number, now: DiskPressure): DiskPressure {
  const isBelow = (bound: number, was: boolean): boolean => freeBytes < (was ? HYSTERESIS_FACTOR * bound : bound);
  if (isBelow(threshold / 2, now === 'full')) return 'full';
  return isBelow(threshold, now !== 'ok') ? 'low' : 'ok';
}
