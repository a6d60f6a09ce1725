import { budgetedDisk, type Disk, diskBudget, nodeFiles, processBudget } from '../disk/index.js';
import { checkLevelFiles } from './file-check.js';
import { fingerprintLevelFiles } from './fingerprint.js';
import { createLevelDatabase, levelDatabaseIsEmpty, openLevelDatabase } from './level-database.js';
import { countLevelWrites } from './manifest.js';
import { openTableReader } from './table-reader.js';

const hostDisk: Disk = {
  ...nodeFiles,
  async createDatabase(path, options) {
    await nodeFiles.makeDirectory(path);
    const database = await createLevelDatabase(path, options);
    await nodeFiles.syncDirectory(path);
    return database;
  },
  openDatabase: openLevelDatabase,
  checkDatabase: checkLevelFiles,
  fingerprintDatabase: fingerprintLevelFiles,
  countDatabaseWrites: countLevelWrites,
  openReader: openTableReader,
  databaseIsEmpty: levelDatabaseIsEmpty,
  isOfHost: true,
};

/** The host's file system, with LevelDB for databases. All its users share the process's open file limit. */
export const nodeDisk: Disk = budgetedDisk(hostDisk, diskBudget(processBudget()));
