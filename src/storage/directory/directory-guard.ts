import { closeSync, openSync, statSync } from 'node:fs';
import { performance } from 'node:perf_hooks';
import { FlotillaError } from '../../base/index.ts';
import { type Fence, systemCodeOf } from '../disk/index.ts';

/** The check interval, which determines how soon an idle node detects the loss of its directory. */
const IDLE_CHECK_MS = 1000;
/** A check takes a few microseconds. Under load, all writes within this interval share one check. */
const WRITE_CHECK_MS = 1;

const GONE_CODES: ReadonlySet<string | undefined> = new Set(['ENOENT', 'ENOTDIR', 'ELOOP', 'ESTALE']);

interface Inode {
  readonly dev: number | bigint;
  readonly ino: number | bigint;
}

interface Watched {
  readonly path: string;
  readonly inode: Inode | undefined;
}

/**
 * Detects that a running node's directory was deleted, renamed or replaced. Writes to open files would still succeed,
 * but no restart would find them, and the paths may belong to a new owner. A loss is permanent.
 */
export class DirectoryGuard implements Fence {
  /** Resolves when a loss is detected, before the operation that detected it rejects. */
  readonly lost: Promise<FlotillaError>;
  private readonly report = Promise.withResolvers<FlotillaError>();
  private loss: FlotillaError | undefined;
  private watched: readonly Watched[] = [];
  private folderDescriptor: number | undefined;
  private timer: NodeJS.Timeout | undefined;
  private checkedMs = Number.NEGATIVE_INFINITY;

  constructor() {
    this.lost = this.report.promise;
  }

  /** Starts checking that both paths keep their current inodes. The caller must keep the lock file open. */
  watch(lockFile: string, folder: string): void {
    this.stop();
    // File systems reuse the inode number of a deleted directory immediately, unless it is still open.
    this.folderDescriptor = openSync(folder, 'r');
    this.watched = [folder, lockFile].map(watchedAt);
    this.timer = setInterval(() => this.detect(), IDLE_CHECK_MS).unref();
  }

  stop(): void {
    clearInterval(this.timer);
    if (this.folderDescriptor !== undefined) closeSync(this.folderDescriptor);
    this.folderDescriptor = undefined;
    this.watched = [];
  }

  /** Returns an error if the directory has been lost. */
  detect(): FlotillaError | undefined {
    if (this.loss !== undefined) return this.loss;
    this.checkedMs = performance.now();
    const changed = this.watched.find(hasChanged);
    if (changed === undefined) return undefined;
    this.loss = new FlotillaError(
      'FOREIGN_NODE',
      `${changed.path} was deleted, moved or replaced while the node was running; ` +
        'stop a node before you change its data directory',
    );
    this.report.resolve(this.loss);
    return this.loss;
  }

  check(): void {
    const loss = this.detect();
    if (loss !== undefined) throw loss;
  }

  checkRecently(): void {
    if (this.loss !== undefined || performance.now() - this.checkedMs >= WRITE_CHECK_MS) this.check();
  }
}

function hasChanged({ path, inode }: Watched): boolean {
  try {
    const found = inodeOf(path, typeof inode?.ino === 'bigint');
    return found?.ino !== inode?.ino || found?.dev !== inode?.dev;
  } catch {
    // Other errors, such as EIO, do not indicate a change of ownership. The next write reports them.
    return false;
  }
}

/** Uses BigInt only if the numbers need it, because it makes every check slower. */
function watchedAt(path: string): Watched {
  const inode = inodeOf(path, false);
  const isExact = Number.isSafeInteger(inode?.ino) && Number.isSafeInteger(inode?.dev);
  return { path, inode: isExact ? inode : inodeOf(path, true) };
}

/** Returns undefined if the path does not exist. */
function inodeOf(path: string, bigint: boolean): Inode | undefined {
  try {
    return statSync(path, { bigint });
  } catch (error) {
    if (GONE_CODES.has(systemCodeOf(error))) return undefined;
    throw error;
  }
}
