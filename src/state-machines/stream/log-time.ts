import { LIMITS, type LogIndex, type TimeBound, type TimedPosition } from '../../base/index.ts';

/**
 * A point at which log time was reset. Every earlier record was appended no later than this time, regardless of its own
 * log time.
 */
export type LogTimeCorrection = TimedPosition;

/**
 * Adds a correction, which supersedes earlier ones with the same or a later time. Above the limit, the oldest is
 * dropped. The records before it then appear newer than they are, and are retained longer.
 */
export function corrected(
  corrections: readonly LogTimeCorrection[],
  { index, timeMs }: TimedPosition,
): LogTimeCorrection[] {
  const earlier = corrections.filter((correction) => correction.timeMs < timeMs);
  return [...earlier, { index, timeMs }].slice(-LIMITS.logTimeCorrections);
}

/**
 * The latest time at which a record can have been appended: its log time, capped by any later correction. The result
 * never decreases from one record to the next.
 */
export function appendedByMs(corrections: readonly LogTimeCorrection[], { index, timeMs }: TimedPosition): number {
  return Math.min(timeMs, corrections.find((correction) => correction.index > index)?.timeMs ?? timeMs);
}

/**
 * Returns a predicate for finding the first record appended at or after `soughtMs`. It never matches records up to
 * `beginIndex`, because they are deleted along with their corrections.
 */
export function timeBound(
  corrections: readonly LogTimeCorrection[],
  soughtMs: number,
  beginIndex: LogIndex,
): TimeBound {
  return (place) => place.index > beginIndex && appendedByMs(corrections, place) >= soughtMs;
}
