import { copyFile, mkdir, open, readdir, readFile, stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { FlotillaError, ignoreFailure, messageOf } from '../../base/index.ts';
import { linkOrCopy, removePath } from '../../platform/index.ts';
import {
  EnvironmentFailure,
  isEnvironmentFailure,
  messageForOriginal,
  systemCodeOf,
  unlessDataLoss,
} from '../disk/index.ts';
import { liveTables } from './manifest.ts';

/**
 * Runs `action` on a writable mirror of one of the node's directories, so that the original stays unchanged. Opening a
 * LevelDB converts its write-ahead log into a table, replaces the manifest and deletes obsolete files, and startup
 * writes to other files too. Files that are modified in place are therefore copied. The rest are symbolic links if
 * the system allows that, so deleting them removes only the link.
 */
export async function withMirror<Result>(
  path: string,
  view: string,
  action: (view: string) => Promise<Result>,
): Promise<Result> {
  if (!(await pathExists(path))) throw new FlotillaError('DATA_LOSS', `${path} is missing`);
  try {
    await mirror(path, view).catch(async (error: unknown) => {
      // A fault in the scratch directory has the same error codes as one in the node's files.
      if (!isEnvironmentFailure(error)) await requireReadable(path);
      throw copyFailure(error, view, path);
    });
    return await action(view).catch(async (error: unknown) => {
      if (!(await pathExists(view))) throw copyFailure(new Error('the copy was removed'), view, path);
      throw withOriginalPath(error, view, path);
    });
  } finally {
    await removePath(view).catch(ignoreFailure);
  }
}

/** Rewrites an error from a mirror to show the original path. Only corruption becomes DATA_LOSS. */
export function withOriginalPath(error: unknown, view: string, path: string): FlotillaError {
  if (error instanceof EnvironmentFailure) return error;
  const isCorrupt = ['LEVEL_CORRUPTION', 'EISDIR'].includes(systemCodeOf(error) ?? '');
  if (isEnvironmentFailure(error) || !(isCorrupt || error instanceof FlotillaError))
    return copyFailure(error, view, path);
  const code = error instanceof FlotillaError ? error.code : 'DATA_LOSS';
  return new FlotillaError(code, messageForOriginal(error, view, path), { cause: error });
}

function copyFailure(error: unknown, view: string, path: string): EnvironmentFailure {
  return new EnvironmentFailure(`cannot read ${path} through its scratch copy in ${view}`, error);
}

/** Rejects with DATA_LOSS if a file that a mirror copies cannot be read. */
async function requireReadable(path: string): Promise<void> {
  try {
    for (const entry of await readdir(path, { withFileTypes: true })) {
      if (entry.isDirectory()) await requireReadable(join(path, entry.name));
      else if (!NOT_NEEDED.test(entry.name)) await readFile(join(path, entry.name));
    }
  } catch (cause) {
    if (cause instanceof FlotillaError || isEnvironmentFailure(cause)) throw cause;
    throw new FlotillaError('DATA_LOSS', `${path} can't be read: ${messageOf(cause)}`, { cause });
  }
}

async function mirror(path: string, view: string): Promise<void> {
  await mkdir(view, { recursive: true });
  const entries = await readdir(path, { withFileTypes: true });
  // LevelDB may create a new table under the name of one that its manifest does not list. If that name were a symbolic
  // link, LevelDB would overwrite the original file.
  const tables = entries.some(({ name }) => name === 'CURRENT') ? await unlessDataLoss(liveTables(resolve(path))) : [];
  for (const entry of entries) {
    const from = resolve(path, entry.name);
    const to = join(view, entry.name);
    // LevelDB silently skips a write-ahead log that it cannot open, and its records would seem to be lost.
    if (entry.isFile() && entry.name.endsWith('.log')) await (await open(from, 'r')).close();
    if (entry.isDirectory()) await mirror(from, to);
    else if (ONLY_READ.test(entry.name) || tables?.some((table) => table.path === from)) await linkOrCopy(from, to);
    else if (!NOT_NEEDED.test(entry.name)) await copyFile(from, to);
  }
}

/** Files that startup may replace or delete, but never modifies in place. */
const ONLY_READ = /^(\d+\.log|header|footer|checkpoint|namespaces)$/;
/** LevelDB's lock and diagnostic log, and the files of the event index. */
const NOT_NEEDED = /^(LOCK|LOG|LOG\.old|.*\.keys|.*\.events)$/;

export async function pathExists(path: string): Promise<boolean> {
  try {
    await stat(path);
    return true;
  } catch (error) {
    if (systemCodeOf(error) === 'ENOENT' || systemCodeOf(error) === 'ENOTDIR') return false;
    throw new FlotillaError('INVALID_ARGUMENT', `${path} can't be read: ${messageOf(error)}`, { cause: error });
  }
}
