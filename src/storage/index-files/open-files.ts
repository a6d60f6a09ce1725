import { setImmediate } from 'node:timers/promises';
import { Semaphore } from '../../async/index.ts';
import { ignoreFailure, LIMITS } from '../../base/index.ts';
import type { Disk, DiskFile } from '../disk/index.ts';

/**
 * After a page cache miss, the kernel fetches the pages. On a busy node they usually arrive within this many event loop
 * iterations, in which the thread pool would complete only a few reads.
 */
const INLINE_RETRIES = 2;

interface OpenFile {
  readonly opening: Promise<DiskFile | undefined>;
  file: DiskFile | undefined;
  readers: number;
  lastUse: number;
  isEvicted: boolean;
}

/** An LRU cache of open index files, shared by all streams. */
export class OpenFiles {
  private readonly disk: Pick<Disk, 'openFile' | 'readInline'>;
  private readonly limit: number;
  private readonly files = new Map<string, OpenFile>();
  /**
   * Limits concurrent reads. An evicted file stays open until its reads end, so this also caps the number of open files
   * above `limit`.
   */
  private readonly reads = new Semaphore(8);
  private uses = 0;

  constructor(
    disk: Pick<Disk, 'openFile' | 'readInline' | 'budget'>,
    limit: number = disk.budget?.indexFiles ?? LIMITS.indexOpenFiles,
  ) {
    this.disk = disk;
    this.limit = limit;
  }

  get size(): number {
    return this.files.size;
  }

  /** Returns undefined if the caller must use {@link read}. */
  readInline(path: string, position: number, bytes: number): Uint8Array | undefined {
    const entry = this.files.get(path);
    // Random lookups in a large index would replace an open file each time, which costs far more than the read.
    if (entry === undefined) return this.size < this.limit ? undefined : this.disk.readInline?.(path, bytes, position);
    entry.lastUse = ++this.uses;
    return entry.file?.readInline?.(bytes, position);
  }

  /** Returns undefined if the file does not exist, and fewer bytes if it is too short. */
  async read(path: string, position: number, bytes: number): Promise<Uint8Array | undefined> {
    const mayArrive = this.disk.readInline !== undefined && (this.files.has(path) || this.size >= this.limit);
    for (let retries = 0; mayArrive && retries < INLINE_RETRIES; retries++) {
      await setImmediate();
      const content = this.readInline(path, position, bytes);
      if (content !== undefined) return content;
    }
    // The pages may have arrived while this read was queued.
    return await this.reads.run(
      async () => this.readInline(path, position, bytes) ?? (await this.readNow(path, position, bytes)),
    );
  }

  private async readNow(path: string, position: number, bytes: number): Promise<Uint8Array | undefined> {
    const entry = this.files.get(path) ?? this.open(path);
    entry.lastUse = ++this.uses;
    entry.readers++;
    try {
      entry.file ??= await entry.opening;
      return entry.file?.readInline?.(bytes, position) ?? (await entry.file?.read(bytes, position));
    } finally {
      if (entry.file === undefined && !entry.isEvicted) this.close(path);
      entry.readers--;
      closeIfUnused(entry);
    }
  }

  /** Closes a file as soon as its current reads have finished. */
  close(path: string): void {
    const entry = this.files.get(path);
    if (entry === undefined) return;
    this.files.delete(path);
    entry.isEvicted = true;
    closeIfUnused(entry);
  }

  private closeOldest(): void {
    let oldest = '';
    let oldestUse = Number.POSITIVE_INFINITY;
    this.files.forEach(({ lastUse }, path) => {
      if (lastUse >= oldestUse) return;
      oldest = path;
      oldestUse = lastUse;
    });
    this.close(oldest);
  }

  private open(path: string): OpenFile {
    if (this.files.size >= this.limit) this.closeOldest();
    const opening = this.disk.openFile(path);
    const entry = { opening, file: undefined, readers: 0, lastUse: 0, isEvicted: false };
    this.files.set(path, entry);
    return entry;
  }
}

function closeIfUnused({ isEvicted, readers, file }: OpenFile): void {
  // The file was only read, so a failure to close it loses nothing.
  if (isEvicted && readers === 0) file?.close().catch(ignoreFailure);
}
