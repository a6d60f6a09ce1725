/** The backup engine: chunks of log records, and the histories that a continuous backup keeps in a bucket. */

export type { BackupSource, SourcePart } from './bucket/backup-source.js';
export { type BackupWarning, ContinuousBackup } from './bucket/continuous-backup.js';
export { ancestorsOf, chooseHistory, listHistories, recordSuccessor } from './bucket/histories.js';
export type { BackedUpRun, BackedUpStream, History } from './bucket/history.js';
export { eraseInHistory } from './bucket/history-erasure.js';
export { lineageByIndex } from './bucket/lineage.js';
export { type BackupGap, ChunkBuilder, checkpointNotesOf, gapOf, unexplainedBlanks } from './model/chunk-builder.js';
export { mayHoldErased, purgeCheckpoint, purgingChunk } from './model/chunk-purge.js';
export { corruptionError, openingChunk, piecesOfChunk, planMerges } from './model/chunks.js';
