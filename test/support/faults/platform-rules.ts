/** Makes this process on Linux follow the file system rules that Microsoft, Apple and libuv document. */
import fs from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { basename } from 'node:path';
import type { TestContext } from 'node:test';
import { ClassicLevel } from 'classic-level';
import { kernelLocks } from '../../../src/platform/index.ts';
import { afterwards } from '../../storage/fixture.ts';
import '@node-rs/crc32';
import 'snappy';

// Native packages choose their binary by `process.platform`, so they must load first.
await kernelLocks();

function replace<Target extends object, Name extends keyof Target>(
  t: TestContext,
  target: Target,
  name: Name,
  value: Target[Name],
): void {
  const before = Object.getOwnPropertyDescriptor(target, name);
  Object.defineProperty(target, name, { value, configurable: true, writable: true, enumerable: true });
  syncBuiltinESMExports();
  afterwards(t, async () => {
    if (before === undefined) Reflect.deleteProperty(target, name);
    else Object.defineProperty(target, name, before);
    syncBuiltinESMExports();
  });
}

/** Changes only the reported platform. */
export function pretendPlatform(t: TestContext, platform: NodeJS.Platform): void {
  replace(t, process, 'platform', platform);
}

const refuse = (code: string, call: string, path: unknown): Promise<never> =>
  Promise.reject(Object.assign(new Error(`${code}: refused by the rules of Windows, ${call} '${path}'`), { code }));

/** The files that this process has open, including LevelDB's. */
function openPaths(): string[] {
  return fs.readdirSync('/proc/self/fd').flatMap((descriptor) => {
    try {
      return fs.readlinkSync(`/proc/self/fd/${descriptor}`);
    } catch {
      // Another thread has closed it.
      return [];
    }
  });
}

/**
 * - Only a handle with write access can be flushed, and a directory can be opened with it.
 * - Symbolic links need a privilege.
 * - A rename fails if its target is open or is a directory, or if a file below its source is open.
 * - LevelDB's files cannot be deleted while it has them open.
 */
export function followWindowsRules(t: TestContext): void {
  const { open, rename, rm } = fs.promises;
  const isDirectory = (path: fs.PathLike) => fs.statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
  pretendPlatform(t, 'win32');
  replace(t, fs.promises, 'open', async (path, flags, mode) => {
    const handle = await open(path, flags === 'r+' && isDirectory(path) ? 'r' : flags, mode);
    const sync = () => refuse('EPERM', 'fsync', path);
    return (flags ?? 'r') === 'r' ? Object.assign(handle, { sync, datasync: sync }) : handle;
  });
  replace(t, fs.promises, 'symlink', (_, path) => refuse('EPERM', 'symlink', path));
  replace(t, fs.promises, 'rename', (from, to) => {
    const held = openPaths().find((path) => path === to || path.startsWith(`${from}/`));
    return held !== undefined || isDirectory(to) ? refuse('EPERM', 'rename', held ?? to) : rename(from, to);
  });
  replace(t, fs.promises, 'rm', (root, options) => {
    const held = openPaths().find((path) => path.startsWith(`${root}/`) && basename(path).startsWith('MANIFEST-'));
    return held === undefined ? rm(root, options) : refuse('EBUSY', 'unlink', held);
  });
}

export interface MacDrive {
  /** The number of LevelDB's completed writes that a power failure would lose. */
  readonly cachedWrites: number;
}

/** LevelDB's fsync(2) only reaches the drive's cache. An fsync by Node.js uses F_FULLFSYNC, which empties the cache. */
export function followMacRules(t: TestContext): MacDrive {
  const { open } = fs.promises;
  const { put, batch } = ClassicLevel.prototype;
  let [written, flushed] = [0, 0];
  const cached = (write: Promise<void>) => write.then(() => void written++);
  const flushing = (handle: FileHandle, sync: () => Promise<void>) => async () => {
    const before = written;
    await sync.call(handle);
    flushed = Math.max(flushed, before);
  };
  pretendPlatform(t, 'darwin');
  replace(t, fs.promises, 'open', async (...args) => {
    const handle = await open(...args);
    return Object.assign(handle, { sync: flushing(handle, handle.sync), datasync: flushing(handle, handle.datasync) });
  });
  replace(t, ClassicLevel.prototype, 'put', function (this: unknown, ...args: unknown[]) {
    return cached(Reflect.apply(put, this, args));
  });
  replace(t, ClassicLevel.prototype, 'batch', function (this: unknown) {
    const chained = Reflect.apply(batch, this, []);
    const write = chained.write.bind(chained);
    return Object.assign(chained, { write: (options: object) => cached(write(options)) });
  });
  return {
    get cachedWrites() {
      return written - flushed;
    },
  };
}
