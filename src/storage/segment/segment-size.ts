import type { GroupId } from '../../base/index.ts';

/** The number of distinct segment sizes, which consecutive Raft groups cycle through. */
const SIZES = 64;
/** The approximate fraction by which the smallest segment size is below the maximum. */
const SPREAD = 0.25;

/**
 * Returns the size at which a Raft group seals a segment, at most `segmentBytes`. Streams that fill at the same rate,
 * such as the partitions of one workload, would otherwise all seal at once and stall appends.
 */
export function staggeredSegmentBytes(segmentBytes: number, group: GroupId): number {
  const step = Math.max(0, group - 1) % SIZES;
  return Math.ceil(segmentBytes * (1 - (SPREAD * step) / SIZES));
}
