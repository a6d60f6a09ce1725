import { basename } from 'node:path';
import { type GroupId, present } from '../../../src/base/index.ts';
import type { DiskFile, FileSystem } from '../../../src/storage/disk/index.ts';
import { OpenFiles, StoredIndexFolder } from '../../../src/storage/index-files/index.ts';
import { type GroupDisk, MemoryStorage } from './memory-storage.ts';

interface MemoryFile {
  content: Buffer;
  synced: Buffer;
}

/** The index directory of one replica, in memory. It outlives the node's process. */
export class MemoryIndexFiles {
  files = new Map<string, MemoryFile>();
  /** The file operations so far, such as `rename merge.tmp`. */
  readonly changes: string[] = [];
  /** Once this many changes have been made, further ones hang. */
  changesMax = Number.POSITIVE_INFINITY;
  isFull = false;
  reads = 0;
  readBytes = 0;
  openFiles = 0;
  private durable = new Map<string, MemoryFile>();
  private life = 0;

  /** Loses the content and the names that were not fsynced. */
  cutPower(): void {
    this.files = new Map(this.durable);
    for (const file of this.files.values()) file.content = file.synced;
  }

  /** The file system for a new process. Operations of earlier processes never finish. */
  attach(): FileSystem {
    const life = ++this.life;
    this.changesMax = Number.POSITIVE_INFINITY;
    const change = (what: string, path: string, run: (name: string) => unknown): Promise<void> => {
      if (life !== this.life || this.changes.length >= this.changesMax) return new Promise(() => undefined);
      if (this.isFull && what === 'write') throw Object.assign(new Error('no space left'), { code: 'ENOSPC' });
      this.changes.push(`${what} ${basename(path)}`);
      run(basename(path));
      return Promise.resolve();
    };
    const open = (path: string, file: MemoryFile): DiskFile => {
      this.openFiles++;
      return {
        read: async (bytes, position = 0) => {
          this.reads++;
          this.readBytes += bytes;
          return Buffer.from(file.content.subarray(position, position + bytes));
        },
        write: (content, position) =>
          void change('write', path, () => {
            file.content = Buffer.concat([file.content], Math.max(file.content.length, position + content.length));
            file.content.set(content, position);
          }),
        sync: () => change('sync', path, () => Object.assign(file, { synced: file.content })),
        close: async () => void this.openFiles--,
      };
    };
    return {
      readFile: async (path) => this.files.get(basename(path))?.content,
      writeFile: (path, bytes) =>
        change('create', path, (name) =>
          this.files.set(name, { content: Buffer.from(bytes), synced: Buffer.from(bytes) }),
        ),
      openFile: async (path) => {
        const file = this.files.get(basename(path));
        return file && open(path, file);
      },
      rename: (from, to) =>
        change('rename', from, (name) => {
          const file = this.files.get(name);
          if (file === undefined) throw Object.assign(new Error(`${name} is missing`), { code: 'ENOENT' });
          this.files.set(basename(to), file).delete(name);
        }),
      remove: (path) => change('remove', path, (name) => this.files.delete(name)),
      makeDirectory: () => Promise.reject(Object.assign(new Error('it exists'), { code: 'EEXIST' })),
      list: async () => [...this.files.keys()],
      syncDirectory: (path) => change('sync', path, () => Object.assign(this, { durable: new Map(this.files) })),
    };
  }
}

const directories = new WeakMap<GroupDisk, MemoryIndexFiles>();

/** In-memory storage for streams, which also need an index directory. */
export class MemoryStreamStorage extends MemoryStorage {
  /** Small, so that a few events fill the index's memory table. */
  segmentBytes = 4096;
  private readonly folders = new WeakMap<MemoryIndexFiles, StoredIndexFolder>();

  indexFiles(id: GroupId): MemoryIndexFiles {
    const disk = present(this.disks.get(id), `group ${id} is stored`);
    const files = directories.get(disk) ?? new MemoryIndexFiles();
    directories.set(disk, files);
    return files;
  }

  override group(id: GroupId) {
    const log = super.group(id);
    const files = this.indexFiles(id);
    const indexFolder = this.folders.get(files) ?? this.folderOn(files.attach());
    this.folders.set(files, indexFolder);
    return Object.assign(log, { indexFolder });
  }

  private folderOn(disk: FileSystem): StoredIndexFolder {
    const { segmentBytes } = this;
    return new StoredIndexFolder('/index', {
      disk,
      segmentBytes,
      openFiles: new OpenFiles(disk, 8),
      hasSpaceFor: () => true,
    });
  }
}
