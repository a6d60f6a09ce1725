/** Stores one log segment: its LevelDB database, header, footer and checkpoint. */

export { type PreparedSegment, prepareSegment } from './prepared-segment.js';
export { CorruptSegmentError, Segment, stopAtCorruption } from './segment.js';
export { type ContentsSummary, SegmentContents, termAt } from './segment-contents.js';
export {
  type DatabaseSettings,
  OpenDatabaseCache,
  type RepairContext,
  type RepairObserver,
  UNOBSERVED,
} from './segment-database.js';
export * from './segment-files.js';
export { staggeredSegmentBytes } from './segment-size.js';
export type { WriteBuffers } from './write-buffers.js';
