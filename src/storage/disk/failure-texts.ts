/** Classifies the failures that LevelDB, which has no error numbers, and the allocators report only as text. */
import { isError, messageOf } from '../../base/index.ts';
import { systemCodeOf } from '../../platform/index.ts';

const FULL_CODES: ReadonlySet<string | undefined> = new Set(['ENOSPC', 'EDQUOT']);
/** A full disk or an exhausted quota on Linux, macOS and Windows. */
const DISK_FULL = /No space left on device|Dis[kc] quota exceeded|not enough space on the disk/;
/** LevelDB reports a read past the end of a table as an invalid argument. */
const FILE_FAULT =
  /No such file|Not a directory|Is a directory|Input\/output error|Invalid argument|cannot find the (file|path)/;
const OUT_OF_MEMORY = /allocation failed|failed to allocate|cannot allocate memory|not enough memory|out of memory/i;

/** Whether an operation failed because the disk is full or the user's quota is exhausted. */
export function isDiskFull(error: unknown): boolean {
  for (let cause = error; isError(cause); cause = cause.cause) {
    if (FULL_CODES.has(systemCodeOf(cause)) || DISK_FULL.test(cause.message)) return true;
  }
  return false;
}

/** Recognizes EMFILE and ENFILE. */
export function lacksDescriptors(error: unknown): boolean {
  return /too many open files|file table overflow|no file descriptors available/i.test(messageOf(error));
}

export function lacksMemory(error: unknown): boolean {
  return OUT_OF_MEMORY.test(messageOf(error));
}

/** Whether an I/O error of LevelDB describes a file itself: it is missing, of the wrong type, or unreadable. */
export function isLevelFileFault(error: unknown): boolean {
  return FILE_FAULT.test(messageOf(error));
}

export function isLevelFileMissing(error: unknown): boolean {
  return /does not exist|no such file|cannot find the (file|path)/i.test(messageOf(error));
}

/** Returns the message of a failure in a mirror of a database, with the paths of the original's files. */
export function messageForOriginal(error: unknown, mirrorPath: string, originalPath: string): string {
  return messageOf(error).replaceAll(mirrorPath, originalPath);
}
