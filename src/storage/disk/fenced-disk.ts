import type { DatabaseOptions, Disk, DiskDatabase, DiskFile } from './disk.ts';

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
      fencedDatabase(await checked(() => disk.createDatabase(path, options)), options, fence),
    openDatabase: async (path, options) =>
      fencedDatabase(await checked(() => disk.openDatabase(path, options)), options, fence),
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

/** More than LevelDB's memory overhead for a key that is written or deleted. */
const KEY_OVERHEAD_BYTES = 128;

/**
 * LevelDB creates and deletes files by path when a write finds its buffer full, and on an explicit flush. The buffer is
 * empty after opening. Until it may be half full, a write only appends to an open file, and needs no check beforehand.
 */
function fencedDatabase(database: DiskDatabase, { writeBufferBytes }: DatabaseOptions, fence: Fence): DiskDatabase {
  let writtenBytes = 0;
  return {
    async write(entries, deleteFrom, deleteTo) {
      writtenBytes += (entries.length + Math.max(0, deleteTo - deleteFrom + 1)) * KEY_OVERHEAD_BYTES;
      for (const { bytes } of entries) writtenBytes += bytes.byteLength;
      if (writtenBytes > writeBufferBytes / 2) fence.checkRecently();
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
