import { budgetedDisk, type Disk, diskBudget, nodeFiles, processBudget } from '../disk/index.ts';
import { checkLevelFiles } from './file-check.ts';
import { fingerprintLevelFiles } from './fingerprint.ts';
import { createLevelDatabase, levelDatabaseIsEmpty, openLevelDatabase } from './level-database.ts';
import { countLevelWrites } from './manifest.ts';
import { openTableReader } from './table-reader.ts';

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
