/** Implements the disk interface with the host's file system and LevelDB, and verifies LevelDB's files. */

export { openLevelDatabase } from './level-database.js';
export { liveTables } from './manifest.js';
export { pathExists, withMirror, withOriginalPath } from './mirror.js';
export { nodeDisk } from './node-disk.js';
export { type DatabasePiece, piecesOfDatabase } from './raw-scan.js';
export { blocksOf, openReceivedBlocks, type ReceivedBlock } from './table-blocks.js';
export { type DatabaseWriter, databaseWriterFor } from './table-writer.js';
export { unsyncedDisk } from './unsynced-disk.js';
