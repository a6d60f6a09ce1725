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
} from './directory/index.js';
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
} from './disk/index.js';
export { nodeDisk } from './level/index.js';
export type { QuarantinePolicy } from './quarantine.js';
export type { RepairObserver } from './segment/index.js';
export { type LevelStorage, openStorage, type StorageOptions } from './storage.js';
