import type { Disk, DiskDatabase, DiskFile } from './disk.js';

/** Checks that the caller still owns its directory. Both methods throw if it does not. */
export interface Fence {
  check(): void;
  /** May reuse the result of a very recent check, so it is cheap enough for every append. */
  checkRecently(): void;
}

/**
 * Wraps a disk so that it rejects changes by path once the directory is lost, because the path may belong to a new
 * owner. It also fails every fsync that completes after the loss, so that the write is not acknowledged.
 */
export function fencedDisk(disk: Disk, fence: Fence): Disk {
  const checked = async <Result>(action: () => Promise<Result>): Promise<Result> => {
    fence.check();
    return await action();
  };
  return {
    ...disk,
    writeFile: (path, content) => checked(() => disk.writeFile(path, content)),
    rename: (from, to) => checked(() => disk.rename(from, to)),
    remove: (path) => checked(() => disk.remove(path)),
    makeDirectory: (path) => checked(() => disk.makeDirectory(path)),
    syncDirectory: (path) => disk.syncDirectory(path).then(() => fence.check()),
    async openFile(path, options) {
      const file = await checked(() => disk.openFile(path, options));
      return file && fencedFile(file, fence);
    },
    createDatabase: async (path, options) =>
      fencedDatabase(await checked(() => disk.createDatabase(path, options)), fence),
    openDatabase: async (path, options) => fencedDatabase(await checked(() => disk.openDatabase(path, options)), fence),
  };
}

function fencedFile(file: DiskFile, fence: Fence): DiskFile {
  return {
    read: (bytes, position) => file.read(bytes, position),
    readInline: (bytes, position) => file.readInline?.(bytes, position),
    write: (content, position) => file.write(content, position),
    sync: () => file.sync().then(() => fence.checkRecently()),
    close: () => file.close(),
  };
}

/** LevelDB creates and deletes files by path when a write fills its buffer, and on an explicit flush. */
function fencedDatabase(database: DiskDatabase, fence: Fence): DiskDatabase {
  return {
    async write(entries, deleteFrom, deleteTo) {
      fence.checkRecently();
      await database.write(entries, deleteFrom, deleteTo);
      fence.checkRecently();
    },
    read: (from, to, maxBytes) => database.read(from, to, maxBytes),
    scan: (visit) => database.scan(visit),
    async settle() {
      fence.check();
      await database.settle();
    },
    close: () => database.close(),
  };
}
