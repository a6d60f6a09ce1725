/** Persists Raft logs, hard state, event index files and the node's identity. */

export {
  actorsIn,
  DirectoryGuard,
  listQuarantineDirectories,
  markAsCopy,
  type NodeDirectory,
  type NodeDirectoryOptions,
  type NodeIdentity,
  nodePathOf,
  openNodeDirectory,
  openPrivateDirectory,
  restoringPathOf,
  securedMarkerPath,
  withNextBoot,
  withStamps,
} from './directory/index.ts';
export {
  type Ballast,
  BallastFile,
  ballastedDisk,
  type DatabaseEntry,
  type DatabaseOptions,
  type Disk,
  type DiskDatabase,
  type DiskFile,
  DiskMonitor,
  descriptorUsage,
  diskSpaceOf,
  fencedDisk,
  processBudget,
  SpaceGuard,
} from './disk/index.ts';
export { nodeDisk } from './level/index.ts';
export type { QuarantinePolicy } from './quarantine.ts';
export type { RepairObserver } from './segment/index.ts';
export { type LevelStorage, openStorage, type StorageOptions } from './storage.ts';
