import type { GroupId } from '../../base/index.js';

/** So many groups in a row have segments of different sizes … */
const SIZES = 64;
/** … and the smallest lack about this share. */
const SPREAD = 0.25;

/**
 * The size at which a group seals a segment: at most `segmentBytes`. Streams that fill at the same pace, such as the
 * partitions of one load, would otherwise all seal at once, and leave the node no time for appends.
 */
export function staggeredSegmentBytes(segmentBytes: number, group: GroupId): number {
  const step = Math.max(0, group - 1) % SIZES;
  return Math.ceil(segmentBytes * (1 - (SPREAD * step) / SIZES));
}
