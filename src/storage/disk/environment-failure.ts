import { type ErrorCode, FlotillaError, isError, messageOf } from '../../base/index.js';
import { lacksDescriptors } from './budgeted-disk.js';
import { type Disk, isDiskFull, systemCodeOf } from './disk.js';

/** A problem with the host prevented a check, so the state of the data is unknown. */
export class EnvironmentFailure extends FlotillaError {
  /** `what` names the directory that could not be used. */
  constructor(what: string, cause: unknown) {
    super(codeOf(cause), `${what}: ${messageOf(rootOf(cause))}. This does not mean that the data is corrupt`, {
      cause,
    });
  }
}

/** System errors that describe a file itself: it is missing, of the wrong type, or on an unreadable sector. */
const FILE_FAULTS = ['ENOENT', 'ENOTDIR', 'EISDIR', 'EIO', 'EBADMSG', 'EUCLEAN'];
/**
 * Matches the errors of `FILE_FAULTS` in LevelDB's messages. LevelDB reports a read past the end of a table as an
 * invalid argument.
 */
const LEVEL_FILE_FAULTS =
  /No such file|Not a directory|Is a directory|Input\/output error|Invalid argument|cannot find the (file|path)/;
const OUT_OF_MEMORY = /allocation failed|failed to allocate|cannot allocate memory|not enough memory|out of memory/i;

/** Whether an error or one of its causes comes from the host, such as a lack of space, descriptors or permission. */
export function isEnvironmentFailure(error: unknown): boolean {
  for (let cause = error; isError(cause); cause = cause.cause) {
    if (cause instanceof EnvironmentFailure) return true;
    if (cause instanceof FlotillaError) continue;
    const code = systemCodeOf(cause) ?? '';
    if (/^E[A-Z]+$/.test(code) && !FILE_FAULTS.includes(code)) return true;
    if (code === 'LEVEL_IO_ERROR' && !LEVEL_FILE_FAULTS.test(cause.message)) return true;
    if (OUT_OF_MEMORY.test(cause.message)) return true;
  }
  return false;
}

/** Rethrows an error that the host caused. Call this before recording a caught error as corruption. */
export function rethrowEnvironmentFailure(error: unknown): undefined {
  if (isEnvironmentFailure(error)) throw error;
  return undefined;
}

/** Returns the names in a directory, or undefined if it is missing or corrupt. */
export async function listIfPresent(disk: Pick<Disk, 'list'>, path: string): Promise<string[] | undefined> {
  try {
    return await disk.list(path);
  } catch (error) {
    rethrowEnvironmentFailure(error);
    return undefined;
  }
}

/** Returns the root cause, because the errors that wrap it may wrongly report corruption. */
function rootOf(error: unknown): unknown {
  return isError(error) && isError(error.cause) ? rootOf(error.cause) : error;
}

function codeOf(cause: unknown): ErrorCode {
  if (isDiskFull(cause)) return 'DISK_NEARLY_FULL';
  const root = rootOf(cause);
  return lacksDescriptors(root) || OUT_OF_MEMORY.test(messageOf(root)) ? 'LIMIT_REACHED' : 'INVALID_ARGUMENT';
}
