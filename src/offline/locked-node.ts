import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { type ActorId, actorId, FlotillaError, LIMITS } from '../base/index.ts';
import { isWindows, removePath } from '../platform/index.ts';
import { lockDirectoryForReading, nodePathOf } from '../storage/directory/index.ts';
import { type DiskDatabase, EnvironmentFailure, isEnvironmentFailure } from '../storage/disk/index.ts';
import { openLevelDatabase, pathExists, withMirror, withOriginalPath } from '../storage/level/index.ts';
import { requireKnownFormats } from '../upgrade/index.ts';

/** Identifies a stopped node. */
export interface StoppedNodeAddress {
  readonly dataDir: string;
  readonly actor: number;
}

/** A stopped node's directory, locked for read-only access. */
export interface LockedNode {
  readonly path: string;
  readonly actor: ActorId;
  /** An empty temporary directory that is private to this process and removed afterwards. */
  readonly scratchPath: string;
}

/**
 * Runs `action` under a lock that prevents the node from starting, without writing to its directory. Throws
 * INVALID_ARGUMENT if the node does not exist or is running.
 */
export async function withLockedNode<Result>(
  { dataDir, actor: number }: StoppedNodeAddress,
  action: (node: LockedNode) => Promise<Result>,
): Promise<Result> {
  const actor = actorId(number);
  const path = nodePathOf(resolve(dataDir), actor);
  if (!(await pathExists(path)))
    throw new FlotillaError('INVALID_ARGUMENT', `${path} does not exist; check --data-dir and --actor-id`);
  return await withScratch(async (scratchPath) => {
    await using _lock = await hold(path, actor);
    await requireKnownFormats(path);
    return await action({ path, actor, scratchPath });
  });
}

/** Runs `action` with an empty temporary directory, which is removed afterwards. */
export async function withScratch<Result>(action: (scratchPath: string) => Promise<Result>): Promise<Result> {
  const scratchPath = await mkdtemp(join(tmpdir(), 'flotilla-')).catch((error: unknown) => {
    const variable = isWindows() ? 'TEMP' : 'TMPDIR';
    throw new EnvironmentFailure(
      `cannot use the temporary directory ${tmpdir()} (set ${variable} to another one)`,
      error,
    );
  });
  try {
    return await action(scratchPath);
  } catch (thrown) {
    const error = originalErrorOf(thrown);
    const isExplained = error instanceof FlotillaError && error.code !== 'DATA_LOSS' && error.code !== 'INTERNAL';
    if (isExplained || !isEnvironmentFailure(error)) throw error;
    throw new EnvironmentFailure(`the command could not finish (its temporary directory is ${tmpdir()})`, error);
  } finally {
    await removePath(scratchPath);
  }
}

/**
 * If storage fails to close after another error, `await using` wraps both in a SuppressedError, which has no code.
 * Returns the earlier error, which is the cause. Each command that closes storage this way must pass its errors here.
 */
export function originalErrorOf(error: unknown): unknown {
  return error instanceof SuppressedError ? originalErrorOf(error.suppressed) : error;
}

async function hold(path: string, actor: ActorId): Promise<AsyncDisposable> {
  const lock = await lockDirectoryForReading(join(path, 'lock'));
  if (lock !== undefined) return lock;
  throw new FlotillaError(
    'INVALID_ARGUMENT',
    `actor ${actor} is running on ${path}: stop it first, ` +
      'or query it over the network (flotilla dump -H HOST, flotilla cluster status)',
  );
}

/**
 * Lets `action` scan a database without modifying its directory (see {@link withMirror}). `scratchPath` needs space for
 * one segment. Rejects with DATA_LOSS if the database is missing or LevelDB finds it corrupt.
 */
export async function withDatabase(
  path: string,
  scratchPath: string,
  action: (scan: DiskDatabase['scan']) => Promise<void>,
): Promise<void> {
  await withMirror(path, join(scratchPath, 'db'), async (view) => {
    const database = await openLevelDatabase(view, { writeBufferBytes: 2 * LIMITS.segmentBytes });
    try {
      await action((visit) =>
        database.scan(visit).catch((error: unknown) => Promise.reject(withOriginalPath(error, view, path))),
      );
    } finally {
      await database.close();
    }
  });
}
