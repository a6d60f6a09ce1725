import { LIMITS } from '../../base/index.ts';
import { type Segment, staggeredSegmentBytes } from '../segment/index.ts';

/** Consecutive segments that a purge rewrites into one. */
export type SegmentRun = readonly [first: Segment, ...merged: Segment[]];

/**
 * Each purge seals the open segment, and each segment has a checkpoint, so small segments must be merged. A segment
 * joins the following ones once they have half its size. That leaves few segments, and rarely copies a record.
 */
export function planMerges(
  segments: readonly Segment[],
  segmentBytes: number,
  mayJoinPrevious: (segment: Segment) => boolean,
): SegmentRun[] {
  const runs: [Segment, ...Segment[]][] = [];
  let runBytes = 0;
  for (const segment of segments.toReversed()) {
    const { bytes, tail, group } = segment;
    const run = runs.at(-1);
    const isSmall = bytes <= Math.max(LIMITS.mergedSegmentBytes, 2 * runBytes);
    const fits = bytes + runBytes <= staggeredSegmentBytes(segmentBytes, group);
    const joins = isSmall && fits && run?.[0].before.index === tail.index && mayJoinPrevious(run[0]);
    if (joins) run.unshift(segment);
    else runs.push([segment]);
    runBytes = joins ? runBytes + bytes : bytes;
  }
  return runs.reverse();
}
