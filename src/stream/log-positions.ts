import { LIMITS, type LogIndex, logIndex } from '../base/index.js';
import { type Clock, systemClock } from '../raft-group/index.js';

/** The time on the clock that dates incoming calls. That stays the real one when a test cluster skips time. */
export function arrivalMs(clock: Clock): number {
  return (clock.isExact === true ? systemClock : clock).nowMs();
}

/**
 * How far this node knew the log to reach at times gone by. A batch that was handed to a leader later than that stands
 * behind it. It remembers a bounded number of times, which lie the further apart the older they are.
 */
export class LogPositions {
  /**
   * Monotonic times, ascending, and the last record that had taken effect here at each. Arrays of numbers lie together
   * in memory: looking through objects took a node with a hundred busy streams 2 to 4 % of its time.
   */
  private readonly timesMs: number[] = [];
  private readonly indexes: LogIndex[] = [];
  private latestMs: number;
  private latest: LogIndex;

  constructor(nowMs: number, index: LogIndex) {
    this.latestMs = nowMs;
    this.latest = index;
  }

  /** Records up to `index` have taken effect. Called often. */
  note(nowMs: number, index: LogIndex): void {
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

  /** What certainly stood in the log at a time; 0 where this node does not know. */
  at(ms: number): LogIndex {
    if (this.latestMs <= ms) return this.latest;
    return this.indexes[this.timesMs.findLastIndex((atMs) => atMs <= ms)] ?? logIndex(0);
  }

  /** Takes out the one with the neighbours closest to each other, measured by how long ago they were. */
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
