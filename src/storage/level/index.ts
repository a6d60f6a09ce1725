/** Implements the disk interface with the host's file system and LevelDB, and verifies LevelDB's files. */

export { openLevelDatabase } from './level-database.ts';
export { liveTables } from './manifest.ts';
export { pathExists, withMirror, withOriginalPath } from './mirror.ts';
export { nodeDisk } from './node-disk.ts';
export { type DatabasePiece, piecesOfDatabase } from './raw-scan.ts';
export { blocksOf, openReceivedBlocks, type ReceivedBlock } from './table-blocks.ts';
export { type DatabaseWriter, databaseWriterFor } from './table-writer.ts';
export { unsyncedDisk } from './unsynced-disk.ts';
