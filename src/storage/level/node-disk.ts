import { type Disk, nodeFiles } from '../disk/index.js';
import { createLevelDatabase, levelDatabaseIsEmpty, openLevelDatabase } from './level-database.js';
import { openTableReader } from './table-reader.js';

/** The node's file system, with LevelDB for databases. */
export const nodeDisk: Disk = {
  ...nodeFiles,
  async createDatabase(path, options) {
    await nodeFiles.makeDirectory(path);
    const database = await createLevelDatabase(path, options);
    await nodeFiles.syncDirectory(path);
    return database;
  },
  openDatabase: openLevelDatabase,
  openReader: openTableReader,
  databaseIsEmpty: levelDatabaseIsEmpty,
  isOfHost: true,
};
