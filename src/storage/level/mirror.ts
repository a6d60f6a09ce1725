import { copyFile, mkdir, readdir, rm, stat, symlink } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { FlotillaError, messageOf } from '../../base/index.js';
import { systemCodeOf, unlessDamaged } from '../disk/index.js';
import { liveTables } from './manifest.js';

/**
 * Runs `action` on what looks like a folder of the node and may be written to. Opening a LevelDB writes: it makes a
 * table of the write-ahead log, replaces the manifest and deletes what is out of date; and a start writes to the files
 * beside it. So what is written in place is a copy, and everything else a link, of which no more is deleted than the
 * link.
 */
export async function withMirror<Result>(
  path: string,
  view: string,
  action: (view: string) => Promise<Result>,
): Promise<Result> {
  if (!(await isThere(path))) throw new FlotillaError('DATA_LOSS', `${path} is missing`);
  try {
    await mirror(path, view);
    return await action(view);
  } catch (error) {
    throw withOriginalPath(error, view, path);
  } finally {
    await rm(view, { recursive: true, force: true });
  }
}

/** It is the node's folder that people know. */
export function withOriginalPath(error: unknown, view: string, path: string): FlotillaError {
  const code = error instanceof FlotillaError ? error.code : 'DATA_LOSS';
  return new FlotillaError(code, messageOf(error).replaceAll(view, path), { cause: error });
}

async function mirror(path: string, view: string): Promise<void> {
  await mkdir(view, { recursive: true });
  const entries = await readdir(path, { withFileTypes: true });
  // LevelDB may reuse the name of a table that its manifest does not list, and would then write through the link.
  const tables = entries.some(({ name }) => name === 'CURRENT') ? await unlessDamaged(liveTables(resolve(path))) : [];
  for (const entry of entries) {
    const [from, to] = [resolve(path, entry.name), join(view, entry.name)];
    if (entry.isDirectory()) await mirror(from, to);
    else if (ONLY_READ.test(entry.name) || tables?.some((table) => table.path === from)) await symlink(from, to);
    else if (!OWN_TO_A_PROCESS.test(entry.name)) await copyFile(from, to);
  }
}

/** Files that a start may replace or delete, but never writes in place. */
const ONLY_READ = /^(\d+\.log|header|footer|checkpoint|namespaces)$/;
/** LevelDB's lock and its log for people. */
const OWN_TO_A_PROCESS = /^(LOCK|LOG|LOG\.old)$/;

export async function isThere(path: string): Promise<boolean> {
  try {
    await stat(path);
    return true;
  } catch (error) {
    if (systemCodeOf(error) === 'ENOENT' || systemCodeOf(error) === 'ENOTDIR') return false;
    throw new FlotillaError('INVALID_ARGUMENT', `${path} can't be read: ${messageOf(error)}`, { cause: error });
  }
}
