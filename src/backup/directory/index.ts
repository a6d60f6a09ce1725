/** The directories that `flotilla backup` writes. */

export {
  type BackupFile,
  BackupFolder,
  type BackupManifest,
  backupPathOf,
  CHECKPOINT,
  lockBackupFolder,
  recordsFileName,
  tailOf,
} from './backup-folder.ts';
export {
  type BackupList,
  backupsIn,
  type ClusterBackupSummary,
  clustersByFolder,
  describeClusterBackup,
  type ListedStream,
  listingOf,
  lockClusterBackup,
  nameOfListed,
  readBackupList,
  runOfFolder,
  STREAM_FOLDER,
  summaryOfList,
  writeBackupList,
} from './backup-list.ts';
export { BackupWriter } from './backup-writer.ts';
