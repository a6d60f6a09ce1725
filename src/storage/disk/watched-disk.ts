import type { DatabaseReader, Disk, DiskDatabase, DiskFile } from './disk.ts';

const SMALL_FILE_BYTES = 1024 * 1024;

/** A call to the disk that has not returned yet. */
export interface DiskOperation {
  readonly verb: 'reading' | 'writing' | 'opening' | 'closing' | 'deleting';
  readonly path: string;
  /** Set if it makes many system calls, or handles a whole segment. */
  readonly isLong: boolean;
  /** The time since it began or last made progress, as counted by the watcher. */
  waitedMs: number;
}

/** Tracks an operation until `result` settles, and returns `result`. */
export type Watch = <Result>(operation: DiskOperation, result: Promise<Result>) => Promise<Result>;

const short = (verb: DiskOperation['verb'], path: string): DiskOperation => ({
  verb,
  path,
  isLong: false,
  waitedMs: 0,
});
const long = (verb: DiskOperation['verb'], path: string): DiskOperation => ({ verb, path, isLong: true, waitedMs: 0 });

/** Reports a disk's operations to `watch`. Checks of database files are left out, since their duration has no limit. */
export function watchedDisk(disk: Disk, watch: Watch): Disk {
  const openReader = disk.openReader?.bind(disk);
  return {
    ...disk,
    readFile: (path) => watch(long('reading', path), disk.readFile(path)),
    writeFile: (path, content) =>
      watch((content.byteLength > SMALL_FILE_BYTES ? long : short)('writing', path), disk.writeFile(path, content)),
    rename: (from, to) => watch(short('writing', to), disk.rename(from, to)),
    remove: (path) => watch(long('deleting', path), disk.remove(path)),
    makeDirectory: (path) => watch(short('writing', path), disk.makeDirectory(path)),
    list: (path) => watch(short('reading', path), disk.list(path)),
    syncDirectory: (path) => watch(short('writing', path), disk.syncDirectory(path)),
    databaseIsEmpty: (path) => watch(short('reading', path), disk.databaseIsEmpty(path)),
    async openFile(path, options) {
      const file = await watch(short('opening', path), disk.openFile(path, options));
      return file && watchedFile(file, path, watch);
    },
    createDatabase: async (path, options) =>
      watchedDatabase(await watch(long('opening', path), disk.createDatabase(path, options)), path, watch),
    openDatabase: async (path, options) =>
      watchedDatabase(await watch(long('opening', path), disk.openDatabase(path, options)), path, watch),
    ...(openReader && {
      async openReader(path: string) {
        const reader = await watch(short('opening', path), openReader(path));
        return reader && watchedReader(reader, path, watch);
      },
    }),
  };
}

function watchedFile(file: DiskFile, path: string, watch: Watch): DiskFile {
  return {
    read: (bytes, position) => watch(short('reading', path), file.read(bytes, position)),
    readInline: (bytes, position) => file.readInline?.(bytes, position),
    write: (content, position) => file.write(content, position),
    sync: () => watch(short('writing', path), file.sync()),
    close: () => watch(short('closing', path), file.close()),
  };
}

function watchedDatabase(database: DiskDatabase, path: string, watch: Watch): DiskDatabase {
  return {
    write: (entries, from, to) => watch(short('writing', path), database.write(entries, from, to)),
    read: (from, to, maxBytes) => watch(short('reading', path), database.read(from, to, maxBytes)),
    scan(visit) {
      const operation = long('reading', path);
      const scanned = database.scan((entries) => {
        operation.waitedMs = 0;
        visit(entries);
      });
      return watch(operation, scanned);
    },
    settle: () => watch(long('writing', path), database.settle()),
    close: () => watch(long('closing', path), database.close()),
  };
}

function watchedReader(reader: DatabaseReader, path: string, watch: Watch): DatabaseReader {
  const read = reader.read?.bind(reader);
  const readStored = reader.readStored?.bind(reader);
  return {
    get: (index) => watch(short('reading', path), reader.get(index)),
    ...(read && { read: (from, to, maxBytes) => watch(short('reading', path), read(from, to, maxBytes)) }),
    ...(readStored && { readStored: (...range) => watch(short('reading', path), readStored(...range)) }),
  };
}
