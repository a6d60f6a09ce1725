import { basename, dirname } from 'node:path';
import { assert, FlotillaError, type Random } from '../../base/index.ts';
import type { DatabaseEntry, Disk, DiskDatabase, DiskFile } from '../../storage/index.ts';
import { applyBatch, SimulatedDatabase } from './disk-database.ts';
import { type Inode, SimulatedDirectory, SimulatedFile } from './disk-tree.ts';
import type { EventQueue, Schedule } from './time.ts';

/** The faults that are currently injected into a disk. */
export interface DiskFaults {
  /** Whether the next fsync of any file fails. */
  syncFails: boolean;
  /** Whether the disk is full. */
  full: boolean;
  /** The fraction of operations that are slow. */
  slowRate: number;
  /** The minimum duration of every operation. */
  stallMs: number;
  /** Returns the extra delay of the next fsync. Undefined if no fsync is delayed. */
  syncDelayMs: (() => number) | undefined;
}

export const NO_FAULTS: DiskFaults = {
  syncFails: false,
  full: false,
  slowRate: 0,
  stallMs: 0,
  syncDelayMs: undefined,
};

/** An operation in flight. If the process crashes, it may or may not have reached the disk. */
interface PendingOperation {
  readonly carryOut: () => void;
}

/**
 * One host's disk, which outlives its processes. Each process starts with {@link attach}, and {@link crash} ends its
 * operations in flight.
 */
export class SimulatedDisk implements Disk {
  readonly root = new SimulatedDirectory();
  faults: DiskFaults = { ...NO_FAULTS };
  /** The time at which the last slow operation completes. */
  busyUntilMs = 0;
  private readonly random: Random;
  private readonly queue: EventQueue;
  private schedule: Schedule = () => assert(false, 'no process uses the disk');
  private readonly pending = new Set<PendingOperation>();

  constructor(queue: EventQueue, random: Random) {
    this.queue = queue;
    this.random = random;
  }

  attach(schedule: Schedule): void {
    this.schedule = schedule;
  }

  /**
   * Simulates a process crash. Completed writes survive, and each operation in flight may or may not take effect. A
   * power failure can also lose unsynced data. Returns true if anything was lost.
   */
  crash(power: boolean): boolean {
    let lost = false;
    for (const { carryOut: reachesDisk } of this.pending) {
      if (this.random() < 0.5) lost = true;
      else this.attempt(reachesDisk);
    }
    this.pending.clear();
    this.schedule = () => undefined;
    if (power && this.root.loseUnsynced(this.random)) lost = true;
    return lost;
  }

  /** Clears all injected faults. */
  heal(): void {
    this.faults = { ...NO_FAULTS };
  }

  /** Returns the inode at a path, or undefined if there is none. */
  find(path: string): Inode | undefined {
    let inode: Inode | undefined = this.root;
    for (const name of namesOf(path)) inode = inode?.kind === 'directory' ? inode.entries.get(name) : undefined;
    return inode;
  }

  readFile(path: string): Promise<Uint8Array | undefined> {
    return this.read(() => {
      const inode = this.find(path);
      return inode?.kind === 'file' ? Uint8Array.from(inode.content) : undefined;
    });
  }

  writeFile(path: string, content: Uint8Array): Promise<void> {
    return this.sync(() => {
      this.requireSpace();
      const file = new SimulatedFile(content);
      this.parentOf(path).make(basename(path), file);
      this.syncOf(file);
      file.sync();
    });
  }

  openFile(path: string): Promise<DiskFile | undefined> {
    return this.read(() => {
      const inode = this.find(path);
      return inode?.kind === 'file' ? new OpenFile(inode, this) : undefined;
    });
  }

  rename(from: string, to: string): Promise<void> {
    return this.write(() => {
      const inode = this.find(from);
      if (inode === undefined) throw systemError('ENOENT', from);
      const source = this.parentOf(from);
      const target = this.parentOf(to);
      if (source === target) return source.rename(basename(from), basename(to));
      source.move(basename(from), target, basename(to));
    });
  }

  remove(path: string): Promise<void> {
    return this.write(() => {
      if (this.find(path) !== undefined) this.parentOf(path).remove(basename(path));
    });
  }

  makeDirectory(path: string): Promise<void> {
    return this.write(() => this.makeName(path, new SimulatedDirectory()));
  }

  list(path: string): Promise<string[]> {
    return this.read(() => [...this.directoryAt(path).entries.keys()].sort());
  }

  syncDirectory(path: string): Promise<void> {
    const inode = this.find(path);
    const changes = inode?.kind === 'directory' ? inode.changes : 0;
    return this.sync(() => {
      const directory = this.directoryAt(path);
      this.syncOf(undefined);
      directory.sync(changes);
    });
  }

  createDatabase(path: string): Promise<DiskDatabase> {
    return this.sync(() => {
      const database = new SimulatedDatabase();
      this.makeName(path, database);
      this.requireSpace();
      this.syncOf(undefined);
      database.hasCurrent = true;
      return new OpenDatabase(database, this);
    });
  }

  openDatabase(path: string): Promise<DiskDatabase> {
    return this.sync(() => {
      const inode = this.find(path);
      if (inode?.kind !== 'database' || !inode.hasCurrent)
        throw new FlotillaError('DATA_LOSS', `${path} can't be opened: it does not exist`);
      this.requireSpace();
      this.syncOf(undefined);
      return new OpenDatabase(inode, this);
    });
  }

  databaseIsEmpty(path: string): Promise<boolean> {
    return this.read(() => {
      const inode = this.find(path);
      return inode?.kind !== 'database' || inode.isEmpty;
    });
  }

  /** Runs a read, which has no effect if the process crashes first. */
  read<Result>(action: () => Result): Promise<Result> {
    return this.operate(action, undefined);
  }

  /** Runs a write, which may or may not take effect if the process crashes first. */
  write<Result>(action: () => Result): Promise<Result> {
    return this.operate(action, { carryOut: action });
  }

  /** Like `write`, for an operation that includes an fsync. */
  sync<Result>(action: () => Result): Promise<Result> {
    return this.operate(action, { carryOut: action }, this.faults.syncDelayMs?.() ?? 0);
  }

  /** Throws ENOSPC if the disk is full. */
  requireSpace(): void {
    if (this.faults.full) throw systemError('ENOSPC', 'write');
  }

  /** Throws EIO if this fsync is set to fail. */
  syncOf(file: SimulatedFile | undefined): void {
    if (!this.faults.syncFails) return;
    this.faults.syncFails = false;
    file?.syncFailed();
    throw systemError('EIO', 'fsync');
  }

  private operate<Result>(action: () => Result, underway: PendingOperation | undefined, delayMs = 0): Promise<Result> {
    if (underway !== undefined) this.pending.add(underway);
    return new Promise((resolve, reject) => {
      this.schedule(this.latencyMs(underway !== undefined, delayMs), () => {
        if (underway !== undefined) this.pending.delete(underway);
        try {
          resolve(action());
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  private latencyMs(writes: boolean, delayMs: number): number {
    const { slowRate, stallMs } = this.faults;
    const slow = stallMs > 0 || (slowRate > 0 && this.random() < slowRate);
    const othersMs = slow ? stallMs + 50 + 750 * this.random() : writes ? 0.2 + 3 * this.random() : 0.05;
    const latencyMs = othersMs + delayMs;
    if (!slow && delayMs === 0) return latencyMs;
    this.busyUntilMs = Math.max(this.busyUntilMs, this.queue.nowMs + latencyMs);
    return latencyMs;
  }

  private attempt(reachesDisk: () => void): void {
    try {
      reachesDisk();
    } catch {
      // The process that would have received the error has crashed.
    }
  }

  private makeName(path: string, inode: Inode): void {
    const parent = this.parentOf(path);
    if (parent.entries.has(basename(path))) throw systemError('EEXIST', path);
    parent.make(basename(path), inode);
  }

  private parentOf(path: string): SimulatedDirectory {
    return this.directoryAt(dirname(path));
  }

  private directoryAt(path: string): SimulatedDirectory {
    const inode = this.find(path);
    if (inode?.kind !== 'directory') throw systemError('ENOENT', path);
    return inode;
  }
}

class OpenFile implements DiskFile {
  private readonly file: SimulatedFile;
  private readonly disk: SimulatedDisk;

  constructor(file: SimulatedFile, disk: SimulatedDisk) {
    this.file = file;
    this.disk = disk;
  }

  read(bytes: number, position = 0): Promise<Uint8Array> {
    return this.disk.read(() => Uint8Array.from(this.file.content.subarray(position, position + bytes)));
  }

  write(content: Uint8Array, position: number): void {
    this.file.write(content, position);
  }

  sync(): Promise<void> {
    const { writes } = this.file;
    return this.disk.sync(() => {
      this.disk.syncOf(this.file);
      this.file.sync(writes);
    });
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}

class OpenDatabase implements DiskDatabase {
  private readonly database: SimulatedDatabase;
  private readonly disk: SimulatedDisk;
  private readonly values: Map<number, Uint8Array>;
  /** The state after a failed write: `lies` confirms writes that are not persisted, and `fails` rejects all writes. */
  private state: 'sound' | 'lies' | 'fails' = 'sound';

  constructor(database: SimulatedDatabase, disk: SimulatedDisk) {
    this.database = database;
    this.disk = disk;
    this.values = database.open();
  }

  write(entries: readonly DatabaseEntry[], deleteFrom: number, deleteTo: number): Promise<void> {
    const batch = { entries, deleteFrom, deleteTo };
    return this.disk.sync(() => {
      if (this.state === 'fails') throw systemError('EIO', 'write');
      if (this.state === 'sound') this.log(batch);
      applyBatch(batch, this.values);
    });
  }

  private log(batch: { entries: readonly DatabaseEntry[]; deleteFrom: number; deleteTo: number }): void {
    this.state = 'lies';
    this.disk.requireSpace();
    this.state = 'fails';
    this.database.append(batch);
    this.disk.syncOf(undefined);
    this.state = 'sound';
    this.database.sync();
  }

  read(from: number, to: number, maxBytes: number): Promise<Uint8Array[]> {
    return this.disk.read(() => {
      const found: Uint8Array[] = [];
      for (let index = from, bytes = 0; index <= to && bytes < maxBytes; index++) {
        const value = this.values.get(index);
        if (value === undefined) continue;
        found.push(value);
        bytes += value.byteLength;
      }
      return found;
    });
  }

  scan(visit: (entries: readonly DatabaseEntry[]) => void): Promise<void> {
    return this.disk.read(() =>
      visit([...this.values].sort(([a], [b]) => a - b).map(([index, bytes]) => ({ index, bytes }))),
    );
  }

  settle(): Promise<void> {
    return this.disk.write(() => void this.database.open());
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}

function namesOf(path: string): string[] {
  return path.split(/[/\\]/).filter((name) => name !== '');
}

function systemError(code: string, what: string): Error {
  return Object.assign(new Error(`${code}: ${what}`), { code });
}
