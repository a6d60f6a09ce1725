/** Stores one log segment: its LevelDB database, header, footer and checkpoint. */

export { type PreparedSegment, prepareSegment } from './prepared-segment.ts';
export { CorruptSegmentError, Segment, stopAtCorruption } from './segment.ts';
export { type ContentsSummary, SegmentContents, termAt } from './segment-contents.ts';
export {
  type DatabaseSettings,
  OpenDatabaseCache,
  type RepairContext,
  type RepairObserver,
  UNOBSERVED,
} from './segment-database.ts';
export * from './segment-files.ts';
export { staggeredSegmentBytes } from './segment-size.ts';
export type { WriteBuffers } from './write-buffers.ts';
