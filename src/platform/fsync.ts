import { open } from 'node:fs/promises';
import { hasSystemCode, isMacOs, isWindows } from './system.ts';

/**
 * The error codes with which Windows refuses to flush a directory, for example on a network share. NTFS journals
 * directory changes anyway.
 */
const NO_DIRECTORY_FSYNC = ['EISDIR', 'EPERM', 'EACCES', 'EINVAL', 'ENOTSUP'];

/** Makes all earlier creations, renames and removals in a directory durable. */
export async function syncDirectory(path: string): Promise<void> {
  try {
    // Windows flushes only a handle with write access, which POSIX forbids for a directory.
    const directory = await open(path, isWindows() ? 'r+' : 'r');
    try {
      await directory.sync();
    } finally {
      await directory.close();
    }
  } catch (error) {
    if (!(isWindows() && hasSystemCode(error, NO_DIRECTORY_FSYNC))) throw error;
  }
}

/** The write cache of the drive that holds a directory. */
export interface DriveCache {
  /** Resolves once everything that was fsynced on the drive before this call is on the medium. */
  flush(): Promise<void>;
  close(): Promise<void>;
}

/**
 * For native code that calls fsync(2), which on macOS leaves the data in the drive's cache. Node.js uses F_FULLFSYNC
 * there, which flushes the whole cache. Returns undefined on systems where fsync(2) is enough.
 */
export async function openDriveCache(directory: string): Promise<DriveCache | undefined> {
  if (!isMacOs()) return undefined;
  const handle = await open(directory, 'r');
  return { flush: () => handle.sync(), close: () => handle.close() };
}
