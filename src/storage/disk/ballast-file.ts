import { open, readdir, rm, stat, statfs, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { FlotillaError, LIMITS, messageOf } from '../../base/index.js';
import { Semaphore, systemClock } from '../../raft-group/index.js';
import { lacksDescriptors, retrying } from './budgeted-disk.js';
import { type DatabaseEntry, type Disk, type DiskDatabase, type DiskFile, isDiskFull, systemCodeOf } from './disk.js';

/*
 * Opening a LevelDB writes: it makes a table of the write-ahead log, as large as
 * that, before it deletes it. So a node whose disk is full could not even start
 * to be read. The ballast file in its folder is as large as that takes for the
 * largest write-ahead log that there is, and a little larger for what a running
 * node can't do without.
 *
 * Before a record is written, the ballast covers what opening its database again
 * will take. Opening one on a full disk is lent what is lacking, one at a time: the
 * write-ahead log that is deleted gives the space back, and the ballast takes it at
 * once, so that the next database, and the next start, have it again.
 */

/**
 * What opening a database with a write-ahead log of this size may take: its table, which is a little larger, and small
 * files.
 */
export function bytesToOpen(logBytes: number): number {
  return LIMITS.ballastUnitBytes * Math.ceil((1.25 * logBytes + LIMITS.ballastUnitBytes) / LIMITS.ballastUnitBytes);
}

/** The file system that a path is on. */
export interface DiskSpace {
  /** What this user may still write. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}

export async function diskSpaceOf(path: string): Promise<DiskSpace> {
  const { bavail, blocks, bsize } = await statfs(path);
  return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
}

export interface BallastFileOptions {
  /** The node's folder, which need not be there yet. */
  readonly nodePath: string;
  /** Told once, when some of the ballast is given free for the first time. */
  readonly onUsed: () => void;
  /** Default: the file system is asked. */
  readonly measure?: ((path: string) => Promise<DiskSpace>) | undefined;
}

/** Disk space that a node keeps for its next start, and for reading on a full disk. */
export class BallastFile {
  private readonly nodePath: string;
  private readonly measure: (path: string) => Promise<DiskSpace>;
  private readonly onUsed: () => void;
  private size: number;
  private wanted: number;
  private largestLog = 0;
  /** What writing the journal's records once more takes, beside all else; and what was left free for it. */
  private replayBytes = 0;
  private freedForReplay = 0;
  private used = false;
  /** As of the last look. */
  private isScarce = false;
  /** One change of its size is under way at a time. */
  private changing: Promise<unknown> = Promise.resolve();

  private constructor({ nodePath, onUsed, measure = diskSpaceOf }: BallastFileOptions, size: number) {
    this.nodePath = nodePath;
    this.measure = measure;
    this.onUsed = onUsed;
    this.size = size;
    // One that is larger than that has been needed before.
    this.wanted = Math.max(size, LIMITS.runningSpareBytes + bytesToOpen(LEAST_AHEAD_BYTES));
  }

  static async find(options: BallastFileOptions): Promise<BallastFile> {
    return new BallastFile(options, (await sizeOf(ballastPath(options.nodePath))) ?? 0);
  }

  get bytes(): number {
    return this.size;
  }

  /** Size of the largest write-ahead log that it had to cover since the start. */
  get largestLogBytes(): number {
    return this.largestLog;
  }

  /** How much it lacks of what it should hold. */
  get missingBytes(): number {
    return Math.max(0, this.wanted - this.size);
  }

  /** What the journal's records take when they go into their segments. */
  get journaledBytes(): number {
    return this.replayBytes;
  }

  /** Next to nothing was free when the disk was last measured. */
  get isTight(): boolean {
    return this.isScarce;
  }

  async freeBytes(): Promise<number> {
    const { freeBytes } = await this.measure(this.nodePath);
    this.isScarce = freeBytes < LIMITS.runningSpareBytes / 2;
    return freeBytes;
  }

  /** A write-ahead log is about to be this large. */
  async cover(logBytes: number): Promise<void> {
    this.largestLog = Math.max(this.largestLog, logBytes);
    const besideBytes = LIMITS.runningSpareBytes + this.replayBytes;
    const needed = besideBytes + bytesToOpen(logBytes);
    if (needed <= this.size) return;
    // Half as much again: a log that grows steadily should not ask each time.
    const aheadBytes = Math.min(LIMITS.ballastAheadBytes, Math.max(LEAST_AHEAD_BYTES, logBytes / 2));
    if (needed > this.wanted) this.wanted = besideBytes + bytesToOpen(logBytes + aheadBytes);
    await this.refill();
  }

  /** The journal has so many bytes now. */
  async coverJournal(bytes: number): Promise<void> {
    this.replayBytes = bytesToOpen(bytes);
    await this.cover(this.largestLog);
  }

  /** A start writes the records of a journal of this size once more: their space stays free until it is closed. */
  async freeForReplay(bytes: number): Promise<void> {
    this.freedForReplay = bytesToOpen(bytes);
    await this.leave(LIMITS.runningSpareBytes + this.freedForReplay);
  }

  journalClosed(): void {
    this.replayBytes = 0;
    this.freedForReplay = 0;
  }

  /**
   * Takes what it lacks, as far as a running node can do without. Resolves with how much it took. Where other programs
   * are quicker, it keeps what it had.
   */
  refill(): Promise<number> {
    return this.exclusively(() => this.takeBack(this.wanted));
  }

  /** Frees what is lacking of so many bytes, as far as the ballast has it. */
  async leave(bytes: number): Promise<void> {
    if (this.size === 0 || (await this.freeBytes()) >= bytes) return;
    await this.exclusively(() => this.shrinkFor(bytes));
  }

  /**
   * Runs what needs so much space, and may be begun again where it failed. On a full disk it is lent what is lacking,
   * and runs while no other action has a loan.
   */
  async lend<Result>(bytes: number, action: () => Promise<Result>): Promise<Result> {
    try {
      if (this.size === 0 || (await this.freeBytes()) >= bytes) return await action();
    } catch (error) {
      if (!isDiskFull(error)) throw error;
    }
    return await this.exclusively(async () => {
      const before = this.size;
      await this.shrinkFor(bytes);
      try {
        return await this.tryTwice(bytes, action);
      } finally {
        await this.takeBack(before);
      }
    });
  }

  /**
   * Other programs may have been quicker, it takes more than was thought, or a quota is full, which the file system
   * does not tell of: then twice as much, whatever seems to be free. Not all of the ballast: it would be lost to the
   * program that fills the disk.
   */
  private async tryTwice<Result>(bytes: number, action: () => Promise<Result>): Promise<Result> {
    try {
      return await action();
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      if (this.size === 0) throw this.noRoom(bytes, error);
    }
    await this.shrinkTo(this.size - 2 * bytes);
    try {
      return await action();
    } catch (error) {
      throw isDiskFull(error) ? this.noRoom(bytes, error) : error;
    }
  }

  private noRoom(bytes: number, cause: unknown): FlotillaError {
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

  private async takeBack(upTo: number): Promise<number> {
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
      const zeros = Buffer.alloc(Math.min(bytes, PIECE_BYTES));
      for (let left = bytes; left > 0; left -= zeros.byteLength) await file.appendFile(zeros.subarray(0, left));
      this.size += bytes;
    } catch (error) {
      // What was written of it is needed for something else.
      await file.truncate(this.size);
      throw error;
    } finally {
      await file.close();
    }
  }

  private exclusively<Result>(action: () => Promise<Result>): Promise<Result> {
    const done = this.changing.then(action);
    // The next action only waits for its end; the failure is its own caller's.
    this.changing = done.catch(() => undefined);
    return done;
  }
}

/**
 * Small: once the C library has given back one large block, it keeps blocks up to twice that size in each thread, for
 * later.
 */
const PIECE_BYTES = 64 * 1024;
/** The ballast is ahead of the write-ahead logs by at least this. */
const LEAST_AHEAD_BYTES = 512 * 1024;

const BLOCK_BYTES = 4096;

const ballastPath = (nodePath: string): string => join(nodePath, 'ballast');

async function sizeOf(path: string): Promise<number | undefined> {
  try {
    return (await stat(path)).size;
  } catch (error) {
    if (systemCodeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}

/** A disk with a node's ballast for what must go on where it is full. */
export function ballastedDisk(disk: Disk, ballast: BallastFile): Disk {
  /** Large write-ahead logs become tables one after another: all of a log is in memory until then. */
  const recovering = new Semaphore(1);
  return {
    ...disk,
    writeFile: (path, content) =>
      ballast.lend(content.byteLength + SMALL_FILE_BYTES, () => disk.writeFile(path, content)),
    async openFile(path, options) {
      const file = await disk.openFile(path, options);
      if (file === undefined || options?.isJournal !== true) return file;
      const bytes = (await sizeOf(path)) ?? 0;
      if (bytes > 0) await ballast.freeForReplay(bytes);
      return ballastedJournal(file, ballast);
    },
    async createDatabase(path, options) {
      await ballast.leave(bytesToOpen(0));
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

/** Before anybody relies on what was written to it, the ballast covers that. */
function ballastedJournal(file: DiskFile, ballast: BallastFile): DiskFile {
  let bytes = 0;
  return {
    read: (length, position) => file.read(length, position),
    write(content, position) {
      file.write(content, position);
      // What stands behind it is from before the journal was rewound.
      bytes = position + content.byteLength;
    },
    sync: () => ballast.coverJournal(bytes).then(() => file.sync()),
    close: () => file.close().finally(() => ballast.journalClosed()),
  };
}

/** Before it is written to, the ballast covers what opening it again will take. */
class BallastedDatabase implements DiskDatabase {
  private readonly database: DiskDatabase;
  private readonly ballast: BallastFile;
  /** Size of the write-ahead log: a database begins a new one when it is opened. */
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
    // Events are not taken by now; votes and what new leaders write are.
    if (this.ballast.isTight) await this.ballast.leave(bytes + SMALL_FILE_BYTES);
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

/** A change's key, lengths, and its part of what LevelDB puts around a batch. */
const CHANGE_BYTES = 64;

/** What a file takes beside its content. */
const SMALL_FILE_BYTES = LIMITS.runningSpareBytes / 8;

/** Bytes of a LevelDB's write-ahead logs, of which opening it makes tables. None where there is no database. */
export async function logSizesIn(path: string): Promise<number[]> {
  try {
    const logs = (await readdir(path)).filter((name) => name.endsWith('.log'));
    return await Promise.all(logs.map(async (name) => (await stat(join(path, name))).size));
  } catch (error) {
    if (systemCodeOf(error) === 'ENOENT' || systemCodeOf(error) === 'ENOTDIR') return [];
    throw error;
  }
}
