import { statSync } from 'node:fs';
import { copyFile, rename, rm, statfs, symlink } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { hasSystemCode, isWindows } from './system.ts';

/** On Windows, a file cannot be renamed or removed while a virus scanner or a search indexer has it open. */
const IN_USE = ['EPERM', 'EACCES', 'EBUSY', 'ENOTEMPTY'];
const IN_USE_WAIT_MS = 10_000;
const IN_USE_BACKOFF_MAX_MS = 250;

/** Replaces any existing file at `to`. */
export function renamePath(from: string, to: string): Promise<void> {
  return whenNotInUse(() => rename(from, to));
}

/** Removes a file or a directory tree. Does nothing if the path does not exist. */
export function removePath(path: string): Promise<void> {
  return whenNotInUse(() => rm(path, { recursive: true, force: true }));
}

async function whenNotInUse(change: () => Promise<void>): Promise<void> {
  for (let waitedMs = 0; ;) {
    try {
      return await change();
    } catch (error) {
      if (!isWindows() || !hasSystemCode(error, IN_USE) || waitedMs >= IN_USE_WAIT_MS) throw error;
    }
    const backoffMs = Math.min(waitedMs + 5, IN_USE_BACKOFF_MAX_MS);
    await sleep(backoffMs);
    waitedMs += backoffMs;
  }
}

/** The error codes of a file system without symbolic links, such as exFAT. */
const NO_LINKS = ['EPERM', 'ENOTSUP', 'ENOSYS'];

/** Makes a file readable under a second path. Windows gets a copy, because links need a privilege there. */
export async function linkOrCopy(from: string, to: string): Promise<void> {
  try {
    if (!isWindows()) return await symlink(from, to);
  } catch (error) {
    if (!hasSystemCode(error, NO_LINKS)) throw error;
  }
  await copyFile(from, to);
}

/** Returns a file's permission bits. Windows has access lists instead, so only the owner's bits are reported there. */
export function permissionsOf(path: string): number {
  return statSync(path).mode & (isWindows() ? 0o700 : 0o777);
}

/** The size and free space of a file system. */
export interface DiskSpace {
  /** The space available to this user. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}

export async function diskSpaceOf(path: string): Promise<DiskSpace> {
  const { bavail, blocks, frsize } = await statfs(path);
  return { freeBytes: bavail * frsize, totalBytes: blocks * frsize };
}
