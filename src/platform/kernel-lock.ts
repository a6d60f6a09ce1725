import { closeSync, constants, openSync } from 'node:fs';
import { constants as osConstants, type } from 'node:os';
import { getSystemErrorName } from 'node:util';
import { isWindows, systemCodeOf } from './system.ts';

export type LockMode = 'exclusive' | 'shared';

/** Releases a lock. Call it at most once. */
export type Unlock = () => void;

/**
 * Locks that belong to an open file instead of a process. Closing another descriptor of the file does not release
 * them, and they conflict within one process too. Node.js opens files close-on-exec, so child processes do not inherit
 * them. Each method returns undefined if a conflicting lock is held. See ADR 35.
 */
export interface KernelLocks {
  /** Also conflicts with POSIX record locks. An exclusive lock creates the file; a shared one only reads it. */
  lockFile(path: string, mode: LockMode): Unlock | undefined;
  /** Throws if the system or the file system cannot lock directories. */
  lockFolder(path: string, mode: LockMode): Unlock | undefined;
}

const { O_CREAT, O_NONBLOCK, O_RDONLY, O_RDWR } = constants;
const ACCESS = { exclusive: O_RDWR | O_CREAT, shared: O_RDONLY };
const FILE_MODE = 0o600;

let locks: Promise<KernelLocks> | undefined;

export function kernelLocks(): Promise<KernelLocks> {
  locks ??= locksOf(type()).catch((error: unknown) => {
    locks = undefined;
    throw error;
  });
  return locks;
}

async function locksOf(system: string): Promise<KernelLocks> {
  if (system === 'Linux') return await linuxLocks();
  if (system === 'Darwin' || system.endsWith('BSD')) return BSD_LOCKS;
  if (isWindows()) return WINDOWS_LOCKS;
  throw new Error(`file locks are not supported on ${system}`);
}

/** O_EXLOCK and O_SHLOCK make open(2) take a flock(2) lock. Node.js forwards these flags but does not define them. */
const BSD_FLAGS = { exclusive: 0x20 | O_NONBLOCK, shared: 0x10 | O_NONBLOCK };

const BSD_LOCKS: KernelLocks = {
  lockFile: (path, mode) => openLocked(path, ACCESS[mode] | BSD_FLAGS[mode], 'EAGAIN'),
  lockFolder: (path, mode) => openLocked(path, O_RDONLY | BSD_FLAGS[mode], 'EAGAIN'),
};

/** libuv's UV_FS_O_EXLOCK opens a file without sharing. It has no shared variant, so readers exclude each other. */
const WINDOWS_NO_SHARING = 0x1000_0000;

const WINDOWS_LOCKS: KernelLocks = {
  lockFile: (path, mode) => openLocked(path, ACCESS[mode] | WINDOWS_NO_SHARING, 'EBUSY'),
  // A file that is open without sharing cannot be deleted, so the file's lock is enough.
  lockFolder: () => () => undefined,
};

function openLocked(path: string, flags: number, conflictCode: string): Unlock | undefined {
  try {
    const descriptor = openSync(path, flags, FILE_MODE);
    return () => closeSync(descriptor);
  } catch (error) {
    if (systemCodeOf(error) === conflictCode) return undefined;
    throw error;
  }
}

const F_OFD_SETLK = 37;
const RECORD_TYPES = { shared: 0, exclusive: 1, unlocked: 2 };
const FLOCK_OPERATIONS = { shared: 1, exclusive: 2, unlocked: 8 };
const LOCK_NB = 4;

/** A `struct flock` for the whole file. Only the first field is not zero, so it fits the layout of every ABI. */
function wholeFile(lockType: number): Int16Array {
  const request = new Int16Array(16);
  request[0] = lockType;
  return request;
}

/** Node.js has no binding for fcntl(2) or flock(2), so they are called through the C library. */
async function linuxLocks(): Promise<KernelLocks> {
  const koffi = await import('koffi');
  const libc = koffi.load(null);
  const fcntl = libc.func('int fcntl(int, int, ...)');
  const flock = libc.func('int flock(int, int)');
  const isGranted = (result: number): boolean => {
    if (result === 0) return true;
    const errno = koffi.errno();
    if (errno === osConstants.errno.EAGAIN || errno === osConstants.errno.EACCES) return false;
    throw new Error(`the file system refused the lock with ${getSystemErrorName(-errno)}`);
  };
  return {
    lockFile: (path, mode) =>
      lockDescriptor(openSync(path, ACCESS[mode], FILE_MODE), mode, (descriptor, state) =>
        isGranted(fcntl(descriptor, F_OFD_SETLK, 'void *', wholeFile(RECORD_TYPES[state]))),
      ),
    lockFolder: (path, mode) =>
      lockDescriptor(openSync(path, O_RDONLY), mode, (descriptor, state) =>
        isGranted(flock(descriptor, FLOCK_OPERATIONS[state] | LOCK_NB)),
      ),
  };
}

function lockDescriptor(
  descriptor: number,
  mode: LockMode,
  set: (descriptor: number, state: LockMode | 'unlocked') => boolean,
): Unlock | undefined {
  let isLocked = false;
  try {
    isLocked = set(descriptor, mode);
  } finally {
    if (!isLocked) closeSync(descriptor);
  }
  if (!isLocked) return undefined;
  return () => {
    try {
      // Closing is not enough while another thread is between fork and exec: the child shares the open file.
      set(descriptor, 'unlocked');
    } finally {
      closeSync(descriptor);
    }
  };
}
