import { mkdir, readdir, readlink, realpath, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { FlotillaError, isError, messageOf } from '../../base/index.js';

/**
 * A lock that the kernel gives back when the process ends, however it ends. A
 * lock file would outlive a SIGKILL, and a process id in it may by then be
 * another process's; Node itself has no call for kernel locks. LevelDB takes one
 * on every database that it opens, so an empty database is the lock.
 */
export interface DirectoryLock {
  release(): Promise<void>;
}

/** The real paths that this thread has locked. */
const held = new Set<string>();

/**
 * Returns undefined if this or another process holds the lock. LevelDB must not be asked twice by one process: it does
 * not recognize symbolic links, and when it refuses, it closes the file, which releases the first holder's fcntl lock.
 */
export async function lockDirectory(path: string): Promise<DirectoryLock | undefined> {
  // If this fails, LevelDB reports the reason.
  await mkdir(path).catch(() => undefined);
  const real = await realpath(path).catch(() => path);
  if (held.has(real)) return undefined;
  held.add(real);
  let taken: DirectoryLock | undefined;
  try {
    if (!(await isOpenInProcess(join(real, 'LOCK')))) taken = await lockOrRecreate(real);
  } finally {
    if (taken === undefined) held.delete(real);
  }
  const release = async (): Promise<void> => {
    const releasing = taken?.release();
    taken = undefined;
    await releasing?.finally(() => held.delete(real));
  };
  return taken && { release };
}

/** On Linux, this finds the locks of other threads and of other copies of this package. */
async function isOpenInProcess(file: string): Promise<boolean> {
  const descriptors = await readdir('/proc/self/fd').catch(() => []);
  const files = await Promise.all(descriptors.map((each) => readlink(`/proc/self/fd/${each}`).catch(() => '')));
  return files.includes(file);
}

async function lockOrRecreate(path: string): Promise<DirectoryLock | undefined> {
  try {
    return await lock(path);
  } catch {
    // It holds nothing, so it may be damaged and made anew. The file that the kernel's lock is on stays: another
    // process may have it by now.
    await removeAllButTheLock(path);
    return await lock(path);
  }
}

async function lock(path: string): Promise<DirectoryLock | undefined> {
  const level = new ClassicLevel(path, { writeBufferSize: 64 * 1024 });
  try {
    await level.open();
  } catch (error) {
    const cause = isError(error) && error.cause !== undefined ? error.cause : error;
    if (isError(cause) && 'code' in cause && cause.code === 'LEVEL_LOCKED') return undefined;
    throw new FlotillaError('INVALID_ARGUMENT', `${path} can't be locked: ${messageOf(cause)}`, { cause });
  }
  return { release: () => level.close() };
}

async function removeAllButTheLock(path: string): Promise<void> {
  const names = await readdir(path).catch(() => []);
  for (const name of names.filter((name) => name !== 'LOCK'))
    await rm(join(path, name), { recursive: true, force: true });
}
