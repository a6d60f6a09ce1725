import { mkdir, realpath } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { FlotillaError, ignoreFailure, messageOf } from '../../base/index.ts';
import { type KernelLocks, kernelLocks, type LockMode, type Unlock } from '../../platform/index.ts';
import { systemCodeOf } from '../disk/index.ts';

/**
 * A lock that the kernel releases when the process exits or is killed. Disposing of it never fails, so it cannot hide
 * the error that ends an `await using` block.
 */
export interface DirectoryLock extends AsyncDisposable {
  /** Releases the lock. Calling it again has no effect. */
  release(): Promise<void>;
}

/** Earlier releases open the lock directory as a LevelDB database, which locks this file. */
export function lockFileIn(lockPath: string): string {
  return join(lockPath, 'LOCK');
}

/**
 * The real paths that this thread has locked exclusively. LevelDB identifies a process's open databases by path, so a
 * directory that was deleted and recreated is unusable until its previous owner has closed. The set is global, because
 * a development server can load this module again.
 */
const OWNED = Symbol.for('flotilla.lockedDirectories');
const owned: Set<string> = Reflect.get(globalThis, OWNED) ?? new Set();
Reflect.set(globalThis, OWNED, owned);

export async function isLockedByThisThread(lockPath: string): Promise<boolean> {
  return owned.has(await realpath(lockPath).catch(() => lockPath));
}

/**
 * Locks the parent of the directory `lockPath` exclusively, and creates `lockPath` if necessary. Returns undefined if
 * this or another process already holds a lock.
 */
export function lockDirectory(lockPath: string): Promise<DirectoryLock | undefined> {
  return withLockErrors(lockPath, async (locks) => {
    await mkdir(lockPath, { mode: 0o700 }).catch((error: unknown) => {
      if (systemCodeOf(error) !== 'EEXIST') throw error;
    });
    const real = await realpath(lockPath);
    if (owned.has(real)) return undefined;
    const unlockFile = locks.lockFile(lockFileIn(lockPath), 'exclusive');
    if (unlockFile === undefined) return undefined;
    owned.add(real);
    return withFolderLock(locks, dirname(lockPath), 'exclusive', () => {
      owned.delete(real);
      unlockFile();
    });
  });
}

/**
 * Takes a shared lock on the parent of the directory `lockPath`, which needs no write access. Returns undefined if it
 * is locked exclusively.
 */
export function lockDirectoryForReading(lockPath: string): Promise<DirectoryLock | undefined> {
  return withLockErrors(lockPath, async (locks) => {
    let unlockFile: Unlock | undefined = () => undefined;
    try {
      unlockFile = locks.lockFile(lockFileIn(lockPath), 'shared');
    } catch (error) {
      if (systemCodeOf(error) !== 'ENOENT' && systemCodeOf(error) !== 'ENOTDIR') throw error;
    }
    return unlockFile && withFolderLock(locks, dirname(lockPath), 'shared', unlockFile);
  });
}

/** Also locks the directory itself, so that deleting the lock file does not admit a second owner. */
function withFolderLock(
  locks: KernelLocks,
  path: string,
  mode: LockMode,
  unlockFile: Unlock,
): DirectoryLock | undefined {
  const unlocks = new DisposableStack();
  unlocks.defer(unlockFile);
  try {
    const unlockFolder = locks.lockFolder(path, mode);
    if (unlockFolder === undefined) {
      unlockFile();
      return undefined;
    }
    unlocks.defer(unlockFolder);
  } catch {
    // Some network file systems cannot lock a directory. The file's lock still holds.
  }
  const release = async (): Promise<void> => unlocks.dispose();
  // An unlock that fails still closes its descriptor, which releases the lock too.
  return { release, [Symbol.asyncDispose]: () => release().catch(ignoreFailure) };
}

async function withLockErrors(
  lockPath: string,
  lock: (locks: KernelLocks) => Promise<DirectoryLock | undefined>,
): Promise<DirectoryLock | undefined> {
  try {
    return await lock(await kernelLocks());
  } catch (cause) {
    throw new FlotillaError('INVALID_ARGUMENT', `${lockPath} can't be locked: ${messageOf(cause)}`, { cause });
  }
}
