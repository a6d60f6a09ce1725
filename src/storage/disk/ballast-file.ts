import { randomFillSync } from 'node:crypto';
import { open, readdir, rm, stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { Semaphore, SerialQueue } from '../../async/index.ts';
import { FlotillaError, LIMITS, messageOf } from '../../base/index.ts';
import { type DiskSpace, diskSpaceOf, unlessCode } from '../../platform/index.ts';
import { systemClock } from '../../raft-group/index.ts';
import { retrying } from './budgeted-disk.ts';
import type { DatabaseEntry, Disk, DiskDatabase, DiskFile } from './disk.ts';
import { isDiskFull, lacksDescriptors } from './failure-texts.ts';

/*
 * Opening a LevelDB converts its write-ahead log into a table of about the same size before deleting the log. A node
 * with a full disk could therefore not start, even to serve reads. The ballast file reserves enough space to open the
 * largest write-ahead log, plus a little for the essential writes of a running node.
 *
 * The ballast grows before a record is written, so that it covers reopening that database. On a full disk, one open
 * operation at a time borrows the missing space. Deleting the write-ahead log frees that space again, and the ballast
 * reclaims it immediately for the next database or the next start.
 */

/**
 * Returns the space needed to open a database with a write-ahead log of this size: a slightly larger table, plus small
 * files.
 */
export function bytesToOpen(logBytes: number): number {
  return LIMITS.ballastUnitBytes * Math.ceil((1.25 * logBytes + LIMITS.ballastUnitBytes) / LIMITS.ballastUnitBytes);
}

export { type DiskSpace, diskSpaceOf };

export interface BallastFileOptions {
  /** The node's directory, which may not exist yet. */
  readonly nodePath: string;
  /** Called once, the first time that ballast space is released. */
  readonly onUsed: () => void;
  /** Measures the disk space. Default: `statfs`. */
  readonly measure?: ((path: string) => Promise<DiskSpace>) | undefined;
}

/** Reserves disk space so that a node can restart and serve reads on a full disk. */
export class BallastFile {
  private readonly nodePath: string;
  private readonly measure: (path: string) => Promise<DiskSpace>;
  private readonly onUsed: () => void;
  private size: number;
  private wanted: number;
  private largestLog = 0;
  /**
   * `replayBytes` is the extra space needed to replay the journal. `freedForReplay` is the space that was released for
   * the replay at startup.
   */
  private replayBytes = 0;
  private freedForReplay = 0;
  private used = false;
  private isSpaceLow = false;
  private readonly sizeChanges = new SerialQueue();

  private constructor({ nodePath, onUsed, measure = diskSpaceOf }: BallastFileOptions, size: number) {
    this.nodePath = nodePath;
    this.measure = measure;
    this.onUsed = onUsed;
    this.size = size;
    // If the existing file is larger than the minimum, an earlier run needed that size, so keep it.
    this.wanted = Math.max(size, LIMITS.runningSpareBytes + bytesToOpen(MIN_HEADROOM_BYTES));
  }

  static async find(options: BallastFileOptions): Promise<BallastFile> {
    return new BallastFile(options, await sizeOf(ballastPath(options.nodePath)));
  }

  get bytes(): number {
    return this.size;
  }

  /** The size of the largest write-ahead log that the ballast has reserved space for since startup. */
  get largestLogBytes(): number {
    return this.largestLog;
  }

  /** The number of bytes by which the ballast is below its target size. */
  get missingBytes(): number {
    return Math.max(0, this.wanted - this.size);
  }

  /** The space needed to flush the journal's records to their segments. */
  get journaledBytes(): number {
    return this.replayBytes;
  }

  /** Whether the disk was almost full at the last measurement. */
  get isTight(): boolean {
    return this.isSpaceLow;
  }

  async freeBytes(): Promise<number> {
    const { freeBytes } = await this.measure(this.nodePath);
    this.isSpaceLow = freeBytes < LIMITS.runningSpareBytes / 2;
    return freeBytes;
  }

  /** Grows the ballast so that a database can be opened after its write-ahead log has reached this size. */
  async cover(logBytes: number): Promise<void> {
    this.largestLog = Math.max(this.largestLog, logBytes);
    const besideBytes = LIMITS.runningSpareBytes + this.replayBytes;
    const needed = besideBytes + bytesToOpen(logBytes);
    if (needed <= this.size) return;
    // Reserve 50% extra, so that a steadily growing log does not resize the ballast on every write.
    const aheadBytes = Math.min(LIMITS.ballastAheadBytes, Math.max(MIN_HEADROOM_BYTES, logBytes / 2));
    if (needed > this.wanted) this.wanted = besideBytes + bytesToOpen(logBytes + aheadBytes);
    await this.refill();
  }

  /** Grows the ballast so that a journal of this size can be replayed. */
  async coverJournal(bytes: number): Promise<void> {
    this.replayBytes = bytesToOpen(bytes);
    await this.cover(this.largestLog);
  }

  /** Frees space to replay a journal of this size at startup. The space stays free until the journal is closed. */
  async freeForReplay(bytes: number): Promise<void> {
    this.freedForReplay = bytesToOpen(bytes);
    await this.ensureFree(LIMITS.runningSpareBytes + this.freedForReplay);
  }

  journalClosed(): void {
    this.replayBytes = 0;
    this.freedForReplay = 0;
  }

  /**
   * Grows the ballast toward its target size, leaving spare space for the running node. Returns the number of bytes
   * added. Keeps the previous size if another program takes the space first.
   */
  refill(): Promise<number> {
    return this.sizeChanges.run(() => this.reclaim(this.wanted));
  }

  /** Shrinks the ballast until `bytes` are free on the disk, or until it is used up. */
  async ensureFree(bytes: number): Promise<void> {
    if (this.size === 0 || (await this.freeBytes()) >= bytes) return;
    await this.sizeChanges.run(() => this.shrinkFor(bytes));
  }

  /**
   * Runs an action that needs `bytes` of free space and is safe to retry. On a full disk, the action borrows the
   * missing space from the ballast. Only one action borrows at a time.
   */
  async lend<Result>(bytes: number, action: () => Promise<Result>): Promise<Result> {
    try {
      if (this.size === 0 || (await this.freeBytes()) >= bytes) return await action();
    } catch (error) {
      if (!isDiskFull(error)) throw error;
    }
    return await this.sizeChanges.run(async () => {
      const before = this.size;
      await this.shrinkFor(bytes);
      try {
        return await this.tryTwice(bytes, action);
      } finally {
        await this.reclaim(before);
      }
    });
  }

  /**
   * If the action still finds the disk full, releases twice its estimate and retries, regardless of the reported free
   * space. Another program may have taken the space, the estimate may be too low, or a quota may be exhausted, which
   * `statfs` does not report. The rest of the ballast is kept, because a program that is filling the disk would take
   * it.
   */
  private async tryTwice<Result>(bytes: number, action: () => Promise<Result>): Promise<Result> {
    try {
      return await action();
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      if (this.size === 0) throw this.diskFullError(bytes, error);
    }
    await this.shrinkTo(this.size - 2 * bytes);
    try {
      return await action();
    } catch (error) {
      throw isDiskFull(error) ? this.diskFullError(bytes, error) : error;
    }
  }

  private diskFullError(bytes: number, cause: unknown): FlotillaError {
    const needed = `${(bytes / 2 ** 20).toFixed(1)} MiB`;
    return new FlotillaError(
      'DISK_NEARLY_FULL',
      `the disk containing ${this.nodePath} is full, and the ballast is used up: ` +
        `free ${needed} there, or enlarge the disk, and try again (${messageOf(cause)})`,
      { cause },
    );
  }

  private async shrinkFor(bytes: number): Promise<void> {
    if (this.size === 0) return;
    const lacking = bytes - (await this.freeBytes());
    if (lacking > 0) await this.shrinkTo(this.size - lacking);
  }

  private async shrinkTo(bytes: number): Promise<void> {
    // File systems free space by whole blocks.
    const left = BLOCK_BYTES * Math.max(0, Math.floor(bytes / BLOCK_BYTES));
    if (left === 0) await rm(ballastPath(this.nodePath), { force: true });
    else await truncate(ballastPath(this.nodePath), left);
    this.size = left;
    if (!this.used) this.onUsed();
    this.used = true;
  }

  private async reclaim(upTo: number): Promise<number> {
    if (upTo <= this.size) return 0;
    const spare = (await this.freeBytes()) - LIMITS.runningSpareBytes - this.freedForReplay;
    const taken = BLOCK_BYTES * Math.floor(Math.min(upTo - this.size, spare) / BLOCK_BYTES);
    if (taken <= 0) return 0;
    try {
      await this.grow(taken);
      return taken;
    } catch (error) {
      if (isDiskFull(error) || lacksDescriptors(error)) return 0;
      throw error;
    }
  }

  private async grow(bytes: number): Promise<void> {
    const file = await open(ballastPath(this.nodePath), 'a', 0o600);
    try {
      const piece = Buffer.allocUnsafe(Math.min(bytes, PIECE_BYTES));
      // Zeros or repeated bytes would reserve nothing on a file system that compresses or deduplicates.
      for (let left = bytes; left > 0; left -= piece.byteLength)
        await file.appendFile(randomFillSync(piece.subarray(0, left)));
      this.size += bytes;
    } catch (error) {
      // Release the partially written space, which other writes need.
      await file.truncate(this.size);
      throw error;
    } finally {
      await file.close();
    }
  }
}

/**
 * Kept small, because after the C library frees one large block, it caches blocks of up to twice that size in each
 * thread.
 */
const PIECE_BYTES = 64 * 1024;
/** The minimum headroom that the ballast reserves for the growth of a write-ahead log. */
const MIN_HEADROOM_BYTES = 512 * 1024;

const BLOCK_BYTES = 4096;

const ballastPath = (nodePath: string): string => join(nodePath, 'ballast');

const sizeOf = async (path: string): Promise<number> => (await unlessCode(stat(path)))?.size ?? 0;

/** Wraps a disk so that essential operations use the ballast when it is full. */
export function ballastedDisk(disk: Disk, ballast: BallastFile): Disk {
  /** Opens databases with large write-ahead logs one at a time, because recovery holds the whole log in memory. */
  const recovering = new Semaphore(1);
  return {
    ...disk,
    writeFile: (path, content) =>
      ballast.lend(content.byteLength + SMALL_FILE_BYTES, () => disk.writeFile(path, content)),
    async openFile(path, options) {
      const file = await disk.openFile(path, options);
      if (file === undefined || options?.isJournal !== true) return file;
      const bytes = await sizeOf(path);
      if (bytes > 0) await ballast.freeForReplay(bytes);
      return ballastedJournal(file, ballast);
    },
    async createDatabase(path, options) {
      await ballast.ensureFree(bytesToOpen(0));
      return new BallastedDatabase(await disk.createDatabase(path, options), ballast);
    },
    async openDatabase(path, options) {
      const logBytes = (await retrying(systemClock, () => logSizesIn(path))).reduce((sum, size) => sum + size, 0);
      const open = (): Promise<DiskDatabase> =>
        ballast.lend(bytesToOpen(logBytes), () => disk.openDatabase(path, options));
      return new BallastedDatabase(await (logBytes > LIMITS.smallLogBytes ? recovering.run(open) : open()), ballast);
    },
  };
}

/** Wraps the journal file so that, before each fsync, the ballast reserves enough space to replay its contents. */
function ballastedJournal(file: DiskFile, ballast: BallastFile): DiskFile {
  let bytes = 0;
  return {
    read: (length, position) => file.read(length, position),
    write(content, position) {
      file.write(content, position);
      // Any bytes after this write are left over from before the journal was rewound.
      bytes = position + content.byteLength;
    },
    sync: () => ballast.coverJournal(bytes).then(() => file.sync()),
    close: () => file.close().finally(() => ballast.journalClosed()),
  };
}

/** Grows the ballast before each write, so that there is always enough space to reopen the database. */
class BallastedDatabase implements DiskDatabase {
  private readonly database: DiskDatabase;
  private readonly ballast: BallastFile;
  /** The size of the write-ahead log. LevelDB starts a new one on every open. */
  private logBytes = 0;

  constructor(database: DiskDatabase, ballast: BallastFile) {
    this.database = database;
    this.ballast = ballast;
  }

  async write(entries: readonly DatabaseEntry[], deleteFrom: number, deleteTo: number): Promise<void> {
    const changes = entries.length + Math.max(0, deleteTo - deleteFrom + 1);
    const bytes = entries.reduce((sum, entry) => sum + entry.bytes.byteLength, changes * CHANGE_BYTES);
    this.logBytes += bytes;
    await this.ballast.cover(this.logBytes);
    // If the disk is almost full, events are already being rejected, but votes and a new leader's records must still be
    // written.
    if (this.ballast.isTight) await this.ballast.ensureFree(bytes + SMALL_FILE_BYTES);
    await this.database.write(entries, deleteFrom, deleteTo);
  }

  read(from: number, to: number, maxBytes: number): Promise<Uint8Array[]> {
    return this.database.read(from, to, maxBytes);
  }

  scan(visit: (entries: readonly DatabaseEntry[]) => void): Promise<void> {
    return this.database.scan(visit);
  }

  settle(): Promise<void> {
    return this.database.settle();
  }

  close(): Promise<void> {
    return this.database.close();
  }
}

/** The overhead of one put or delete: its key, its lengths and its share of LevelDB's batch framing. */
const CHANGE_BYTES = 64;

/** The disk space that a file needs in addition to its content. */
const SMALL_FILE_BYTES = LIMITS.runningSpareBytes / 8;

/** Returns the sizes of a LevelDB's write-ahead logs, or an empty array if the database does not exist. */
export async function logSizesIn(path: string): Promise<number[]> {
  const names = (await unlessCode(readdir(path), ['ENOENT', 'ENOTDIR'])) ?? [];
  return await Promise.all(names.filter((name) => name.endsWith('.log')).map((name) => sizeOf(join(path, name))));
}
