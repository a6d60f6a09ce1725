import { LIMITS, type LogIndex, logIndex } from '../../base/index.ts';
import { type Clock, systemClock } from '../../raft-group/index.ts';

/**
 * Returns the time on the clock that timestamps incoming calls. It keeps following real time when a test cluster's
 * clock skips ahead.
 */
export function arrivalMs(clock: Clock): number {
  return (clock.isExact === true ? systemClock : clock).nowMs();
}

/**
 * Remembers this node's applied index at past times. A batch submitted after such a time must follow that index in the
 * log. The number of samples is bounded, and older samples are spaced further apart.
 */
export class LogPositions {
  /**
   * Ascending monotonic times, and the applied index at each. Arrays of numbers are contiguous in memory, whereas
   * searching an array of objects costs 2 to 4 % of the CPU time on a node with a hundred busy streams.
   */
  private readonly timesMs: number[] = [];
  private readonly indexes: LogIndex[] = [];
  private latestMs: number;
  private latest: LogIndex;

  constructor(nowMs: number, index: LogIndex) {
    this.latestMs = nowMs;
    this.latest = index;
  }

  /** Records that the log is applied up to `index`. Called frequently. */
  record(nowMs: number, index: LogIndex): void {
    if (index === this.latest) return;
    const keptMs = this.timesMs.at(-1) ?? Number.NEGATIVE_INFINITY;
    if (this.latestMs - keptMs >= LIMITS.logPositionMs) {
      this.timesMs.push(this.latestMs);
      this.indexes.push(this.latest);
      if (this.timesMs.length > LIMITS.logPositions) this.thinOut(nowMs);
    }
    this.latestMs = nowMs;
    this.latest = index;
  }

  /** Returns an index that the log had certainly reached at a time, or 0 if unknown. */
  at(ms: number): LogIndex {
    if (this.latestMs <= ms) return this.latest;
    return this.indexes[this.timesMs.findLastIndex((atMs) => atMs <= ms)] ?? logIndex(0);
  }

  /** Removes the sample whose neighbors are closest together, relative to their age. */
  private thinOut(nowMs: number): void {
    let closest = 1;
    let least = Number.POSITIVE_INFINITY;
    for (let at = 1; at < this.timesMs.length - 1; at++) {
      const before = this.timesMs[at - 1] ?? 0;
      const gap = ((this.timesMs[at + 1] ?? 0) - before) / (nowMs - before);
      if (gap < least) [closest, least] = [at, gap];
    }
    this.timesMs.splice(closest, 1);
    this.indexes.splice(closest, 1);
  }
}
