export {
  createGroupFiles,
  findGroups,
  type GroupSettings,
  hardStatePath,
  isUnfinished,
  markerPath,
  openGroup,
  segmentsPath,
  unfinishedPathOf,
} from './group-files.js';
export type { GroupStore } from './group-store.js';
export { hardStateOf, olderCopyOf, type StoredHardState } from './hard-state-file.js';
export type { Marker } from './log-recovery.js';
export { Scrubber } from './scrubber.js';
export { beginOf, stagedPath } from './segment-swap.js';
export { Tombstones } from './tombstones.js';
export { bytesOf, mergeByGroup, WriteQueue } from './write-queue.js';
