import { basename, dirname, join } from 'node:path';
import { FlotillaError, messageOf } from '../../base/index.ts';
import { unlessCode } from '../../platform/index.ts';
import {
  type FileEntry,
  type FlushJob,
  IndexFault,
  type IndexFolder,
  type IndexOutput,
  type MergeJob,
} from '../../stream/event-index/index.ts';
import { type DiskFile, type FileObserver, type FileSystem, type Pace, systemCodeOf } from '../disk/index.ts';
import type { OpenFiles } from './open-files.ts';
import { UncachedIndexReader } from './uncached-reader.ts';

/** Settings and resources shared by all index directories of a node. */
export interface IndexFileSettings {
  readonly disk: FileSystem;
  readonly segmentBytes: number;
  readonly openFiles: OpenFiles;
  readonly hasSpaceFor: (bytes: number) => boolean;
  readonly writeInThread?:
    | ((directory: string, job: MergeJob | FlushJob, signal: AbortSignal) => Promise<FileEntry[]>)
    | undefined;
}

/** A replica's `index` directory, which is created when its first file is written. */
export class StoredIndexFolder implements IndexFolder {
  readonly segmentBytes: number;
  readonly hasSpaceFor: IndexFolder['hasSpaceFor'];
  readonly writeInThread: IndexFolder['writeInThread'];
  private readonly directory: string;
  private readonly settings: IndexFileSettings;
  /** The paths of the files that may be open, by name. */
  private readonly paths = new Map<string, string>();
  private readonly operations = new Set<Promise<unknown>>();
  private check: Parameters<IndexFolder['onScrub']>[0] | undefined;
  private isClosed = false;

  constructor(directory: string, settings: IndexFileSettings) {
    const { writeInThread } = settings;
    this.directory = directory;
    this.settings = settings;
    this.segmentBytes = settings.segmentBytes;
    this.hasSpaceFor = settings.hasSpaceFor;
    this.writeInThread = writeInThread && ((job, signal) => this.run(() => writeInThread(directory, job, signal)));
  }

  list(): Promise<string[]> {
    return this.run(async () => (await unlessCode(this.settings.disk.list(this.directory))) ?? []);
  }

  read(name: string, position: number, bytes: number): Uint8Array | Promise<Uint8Array> {
    this.requireOpen();
    const path = this.paths.get(name) ?? this.remember(name);
    try {
      return this.settings.openFiles.readInline(path, position, bytes) ?? this.readInPool(path, position, bytes);
    } catch (cause) {
      return failRead(path, cause);
    }
  }

  private async readInPool(path: string, position: number, bytes: number): Promise<Uint8Array> {
    const content = await this.settings.openFiles.read(path, position, bytes).catch((cause) => failRead(path, cause));
    // A queued read may have opened the file after `close` was called.
    if (this.isClosed) this.settings.openFiles.close(path);
    if (content?.byteLength === bytes) return content;
    throw new IndexFault('corrupt', `${path} is ${content === undefined ? 'missing' : 'truncated'}`, {
      file: basename(path),
    });
  }

  write(name: string, fill: (output: IndexOutput) => Promise<void>): Promise<void> {
    return this.run(async () => {
      const path = join(this.directory, name);
      const file = await this.create(path);
      try {
        await fill(file);
        await file.sync();
      } finally {
        await file.close();
      }
    });
  }

  rename(from: string, to: string): Promise<void> {
    const { disk } = this.settings;
    return this.run(async () => {
      await disk.rename(join(this.directory, from), join(this.directory, to));
      this.settings.openFiles.close(join(this.directory, to));
      await disk.syncDirectory(this.directory);
    });
  }

  sync(): Promise<void> {
    return this.run(() => unlessCode(this.settings.disk.syncDirectory(this.directory)));
  }

  async remove(name: string): Promise<void> {
    const path = join(this.directory, name);
    await this.run(() => this.settings.disk.remove(path));
    this.settings.openFiles.close(path);
    this.paths.delete(name);
  }

  onScrub(check: Parameters<IndexFolder['onScrub']>[0]): void {
    this.check = check;
  }

  async scrub(pace: Pace, observer: FileObserver): Promise<void> {
    if (this.isClosed) return;
    const fault = await this.check?.(new UncachedIndexReader(this.directory, pace));
    if (fault !== undefined) observer.fileDamaged?.(this.directory, fault);
  }

  closeFiles(): void {
    for (const path of this.paths.values()) this.settings.openFiles.close(path);
    this.paths.clear();
  }

  /** Rejects new operations and waits for the running ones, so that the replica's directory can be moved. */
  async close(): Promise<void> {
    this.isClosed = true;
    this.closeFiles();
    await Promise.allSettled(this.operations);
  }

  private remember(name: string): string {
    const path = join(this.directory, name);
    this.paths.set(name, path);
    return path;
  }

  private async create(path: string): Promise<DiskFile> {
    const { directory } = this;
    const { disk } = this.settings;
    const made = disk.makeDirectory(directory).then(() => disk.syncDirectory(dirname(directory)));
    await unlessCode(made, ['EEXIST']);
    await disk.writeFile(path, new Uint8Array(0));
    const file = await disk.openFile(path);
    if (file === undefined) throw new IndexFault('corrupt', `${path} is missing`);
    return file;
  }

  private requireOpen(): void {
    if (this.isClosed) throw new IndexFault('unavailable', 'the storage is closed');
  }

  private async run<Result>(operation: () => Promise<Result>): Promise<Result> {
    this.requireOpen();
    const running = operation();
    this.operations.add(running);
    try {
      return await running;
    } catch (cause) {
      if (cause instanceof FlotillaError || systemCodeOf(cause) === undefined) throw cause;
      throw new IndexFault('unavailable', `${this.directory}: ${messageOf(cause)}`, { cause });
    } finally {
      this.operations.delete(running);
    }
  }
}

function failRead(path: string, cause: unknown): never {
  const isCorrupt = systemCodeOf(cause) === 'EIO' || systemCodeOf(cause) === 'EISDIR';
  throw new IndexFault(isCorrupt ? 'corrupt' : 'unavailable', `cannot read ${path}: ${messageOf(cause)}`, {
    cause,
    file: basename(path),
  });
}
