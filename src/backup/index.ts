/** The backup engine: chunks of log records, and the histories that a continuous backup keeps in a bucket. */

export type { BackupSource, SourcePart } from './backup-source.js';
export { eraseInHistory } from './bucket-erasure.js';
export { type BackupGap, ChunkBuilder, checkpointNotesOf, gapOf, unexplainedBlanks } from './chunk-builder.js';
export { mayHoldErased, purgeCheckpoint, purgingChunk } from './chunk-purge.js';
export { corruptionError, openingChunk, piecesOfChunk, planMerges } from './chunks.js';
export { ContinuousBackup } from './continuous-backup.js';
export { ancestorsOf, chooseHistory, listHistories, recordSuccessor } from './histories.js';
export type { BackedUpRun, BackedUpStream, History } from './history.js';
export { lineageByIndex } from './lineage.js';
