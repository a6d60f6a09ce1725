/** The backup engine: the model that both formats share, and the histories of a continuous backup. */

export type { BackupSource, SourcePart } from './bucket/backup-source.js';
export { type BackupWarning, ContinuousBackup } from './bucket/continuous-backup.js';
export { ancestorsOf, chooseHistory, listHistories, recordSuccessor } from './bucket/histories.js';
export type { BucketRun, BucketStream, History } from './bucket/history.js';
export { eraseInHistory } from './bucket/history-erasure.js';
export type { BackedUpRun, BackedUpStream } from './model/backed-up-stream.js';
export { type BackupGap, checkpointNotesOf, gapOf } from './model/chunk-builder.js';
export { mayHoldErased, purgeCheckpoint, purgingChunk } from './model/chunk-purge.js';
export { initialCheckpoint } from './model/chunks.js';
export { lastSearchedBy, lastShared, sharedRemoval } from './model/lineage.js';
