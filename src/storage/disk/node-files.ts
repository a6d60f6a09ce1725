import { closeSync, openSync, readSync, writeSync } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, readFile } from 'node:fs/promises';
import { performance } from 'node:perf_hooks';
import { isMainThread } from 'node:worker_threads';
import { Semaphore } from '../../async/index.ts';
import {
  bindCachedRead,
  type CachedRead,
  removePath,
  renamePath,
  syncDirectory,
  unlessCode,
} from '../../platform/index.ts';
import type { DiskFile, FileSystem } from './disk.ts';
import { InlineReads } from './inline-reads.ts';

const INLINE_READ_BYTES = 64 * 1024;
const inlineReads = new InlineReads();
let binding: Promise<CachedRead | undefined> | undefined;
let cachedRead: CachedRead | undefined;

/**
 * Limits this process's concurrent database and file reads in libuv's thread pool. Writes need those threads too, and
 * the results of hundreds of reads would all arrive in one event loop iteration.
 */
export const pooledReads = new Semaphore(4);

/** The host's file system. */
export const nodeFiles: FileSystem = {
  readFile: (path) => unlessCode(readFile(path)),
  async writeFile(path, content) {
    const file = await open(path, 'w', 0o600);
    try {
      await file.writeFile(content);
      await file.sync();
    } finally {
      await file.close();
    }
  },
  async openFile(path) {
    const handle = await unlessCode(open(path, 'r+'));
    // Binding is not worth its memory in the merge thread, which can block on the disk.
    if (isMainThread) binding ??= bindCachedRead(INLINE_READ_BYTES);
    cachedRead = await binding;
    return handle === undefined ? undefined : new NodeFile(handle, cachedRead);
  },
  readInline(path, bytes, position) {
    if (bytes > INLINE_READ_BYTES) return undefined;
    // Opening a file waits for the device if its inode is not cached.
    const descriptor = timed(() => openSync(path, 'r'));
    if (descriptor === undefined) return undefined;
    try {
      const cached = cachedRead?.(descriptor, bytes, position) ?? 'unsupported';
      if (cached === 'unsupported') return readTimed(descriptor, bytes, position);
      return cached === 'miss' ? undefined : cached;
    } finally {
      closeSync(descriptor);
    }
  },
  rename: renamePath,
  remove: removePath,
  makeDirectory: async (path) => {
    await mkdir(path, { mode: 0o700 });
  },
  list: (path) => readdir(path),
  syncDirectory,
};

class NodeFile implements DiskFile {
  private readonly handle: FileHandle;
  /** Undefined if the system or the file system cannot report a page cache miss. Reads are then timed instead. */
  private readCached: CachedRead | undefined;

  constructor(handle: FileHandle, readCached: CachedRead | undefined) {
    this.readCached = readCached;
    this.handle = handle;
  }

  readInline(bytes: number, position: number): Uint8Array | undefined {
    if (bytes > INLINE_READ_BYTES) return undefined;
    const cached = this.readCached?.(this.handle.fd, bytes, position) ?? 'unsupported';
    if (cached !== 'unsupported') return cached === 'miss' ? undefined : cached;
    this.readCached = undefined;
    return readTimed(this.handle.fd, bytes, position);
  }

  async read(bytes: number, position = 0): Promise<Uint8Array> {
    const content = Buffer.allocUnsafeSlow(bytes);
    const { bytesRead } = await pooledReads.run(() => this.handle.read(content, 0, bytes, position));
    return content.subarray(0, bytesRead);
  }

  write(content: Uint8Array, position: number): void {
    // A nearly full disk may accept a partial write, and reports the error only on the next call.
    for (let done = 0; done < content.byteLength;) {
      done += writeSync(this.handle.fd, content, done, content.byteLength - done, position + done);
    }
  }

  sync(): Promise<void> {
    return this.handle.datasync();
  }

  close(): Promise<void> {
    return this.handle.close();
  }
}

function readTimed(descriptor: number, bytes: number, position: number): Uint8Array | undefined {
  return timed(() => {
    const content = Buffer.allocUnsafe(bytes);
    return readSync(descriptor, content, 0, bytes, position) === bytes ? content : undefined;
  });
}

/** Makes a system call on the event loop, unless recent ones have blocked it. */
function timed<Result>(call: () => Result): Result | undefined {
  const startMs = performance.now();
  if (!inlineReads.areAllowed(startMs)) return undefined;
  try {
    return call();
  } catch {
    // The caller repeats the call in the thread pool, which reports the error.
    return undefined;
  } finally {
    inlineReads.record(startMs, performance.now());
  }
}
