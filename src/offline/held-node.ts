import { copyFile, mkdir, mkdtemp, readdir, rm, stat, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { type ActorId, actorId, FlotillaError, LIMITS, messageOf } from '../base/index.js';
import { nodePathOf } from '../storage/directory/index.js';
import { type DiskDatabase, systemCodeOf, unlessDamaged } from '../storage/disk/index.js';
import { liveTables, lockDirectory, openLevelDatabase } from '../storage/level/index.js';

/** Which node is meant; it must not run. */
export interface StoppedNodeAddress {
  readonly dataDir: string;
  readonly actor: number;
}

/** A stopped node's folder that is looked at and not changed. */
export interface HeldNode {
  readonly path: string;
  readonly actor: ActorId;
  /** Empty, of this process alone, and removed afterwards. */
  readonly scratchPath: string;
}

/**
 * Runs `action` while the node can't be started, and without writing a byte to
 * its folder. The lock that a node holds is a kernel lock on `lock/LOCK`: a
 * database elsewhere whose own `LOCK` is a link to that file takes the very same
 * one. Throws INVALID_ARGUMENT where there is no such node, and where it runs.
 */
export async function withHeldNode<Result>(
  { dataDir, actor: number }: StoppedNodeAddress,
  action: (node: HeldNode) => Promise<Result>,
): Promise<Result> {
  const actor = actorId(number);
  const path = nodePathOf(resolve(dataDir), actor);
  if (!(await isThere(path)))
    throw new FlotillaError('INVALID_ARGUMENT', `${path} is not there: look at --data-dir and --actor-id`);
  const scratchPath = await mkdtemp(join(tmpdir(), 'flotilla-'));
  try {
    const release = await hold(path, actor, scratchPath);
    try {
      return await action({ path, actor, scratchPath });
    } finally {
      await release();
    }
  } finally {
    await rm(scratchPath, { recursive: true, force: true });
  }
}

async function hold(path: string, actor: ActorId, scratchPath: string): Promise<() => Promise<void>> {
  const lockFile = join(path, 'lock', 'LOCK');
  // No process has ever held what is not there; made here, it would be a change.
  if (!(await isThere(lockFile))) return async () => undefined;
  const lockPath = join(scratchPath, 'lock');
  await mkdir(lockPath);
  await symlink(lockFile, join(lockPath, 'LOCK'));
  try {
    const lock = await lockDirectory(lockPath);
    if (lock !== undefined) return () => lock.release();
  } catch (error) {
    // Nobody can run on what nobody can write to.
    if (messageOf(error).includes('Read-only file system')) return async () => undefined;
    throw error;
  }
  throw new FlotillaError(
    'INVALID_ARGUMENT',
    `actor ${actor} is running on ${path}: stop it first, or ask it over the network (flotilla dump -H HOST, ` +
      'flotilla cluster status)',
  );
}

export async function isThere(path: string): Promise<boolean> {
  try {
    await stat(path);
    return true;
  } catch (error) {
    if (systemCodeOf(error) === 'ENOENT' || systemCodeOf(error) === 'ENOTDIR') return false;
    throw new FlotillaError('INVALID_ARGUMENT', `${path} can't be read: ${messageOf(error)}`, { cause: error });
  }
}

/**
 * Lets `action` scan a database whose directory must stay as it is; see {@link withMirror}. One segment's worth of room
 * in `scratchPath` is enough. Rejects with DATA_LOSS where there is none, or LevelDB itself finds it damaged.
 */
export async function withDatabase(
  path: string,
  scratchPath: string,
  action: (scan: DiskDatabase['scan']) => Promise<void>,
): Promise<void> {
  await withMirror(path, join(scratchPath, 'db'), async (view) => {
    const database = await openLevelDatabase(view, { writeBufferBytes: 2 * LIMITS.segmentBytes });
    try {
      await action((visit) => database.scan(visit).catch((error: unknown) => Promise.reject(named(error, view, path))));
    } finally {
      await database.close();
    }
  });
}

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
    throw named(error, view, path);
  } finally {
    await rm(view, { recursive: true, force: true });
  }
}

/** It is the node's folder that people know. */
function named(error: unknown, view: string, path: string): FlotillaError {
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
