import { type ErrorCode, FlotillaError, isError, messageOf } from '../../base/index.ts';
import { type Disk, systemCodeOf } from './disk.ts';
import { isDiskFull, isLevelFileFault, lacksDescriptors, lacksMemory } from './failure-texts.ts';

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

/** Whether an error or one of its causes comes from the host, such as a lack of space, descriptors or permission. */
export function isEnvironmentFailure(error: unknown): boolean {
  for (let cause = error; isError(cause); cause = cause.cause) {
    if (cause instanceof EnvironmentFailure) return true;
    if (cause instanceof FlotillaError) continue;
    const code = systemCodeOf(cause) ?? '';
    if (/^E[A-Z]+$/.test(code) && !FILE_FAULTS.includes(code)) return true;
    if (code === 'LEVEL_IO_ERROR' && !isLevelFileFault(cause)) return true;
    if (lacksMemory(cause)) return true;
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
  return lacksDescriptors(root) || lacksMemory(root) ? 'LIMIT_REACHED' : 'INVALID_ARGUMENT';
}
