import { setImmediate } from 'node:timers/promises';
import type { Disk, DiskDatabase, DiskFile } from '../../src/storage/disk/disk.ts';

interface Call {
  readonly method: string;
  readonly path: string;
}

/**
 * Whether a call tolerates a concurrent rename or removal. A reader retries if its file is gone, and a checkpoint is
 * rewritten.
 */
const mayBeOvertaken = ({ method, path }: Call): boolean =>
  ['readFile', 'openFile', 'closeFile', 'list'].includes(method) || path.endsWith('/checkpoint.tmp');

/**
 * Wraps a disk so that a test can pause one call. Records a violation if a directory is renamed or removed while
 * another call is using it.
 */
export class HoldingDisk implements Disk {
  /** Returns whether to pause this call. At most one call is paused at a time. */
  holds: (method: string, path: string) => boolean = () => false;
  /**
   * Maps a database path to the index from which reads return corrupt data. A rename of the database clears its entry.
   */
  readonly damaged = new Map<string, number>();
  readonly violations: string[] = [];
  private readonly disk: Disk;
  private readonly inFlight = new Set<Call>();
  private held: { readonly call: Call; readonly release: () => void } | undefined;

  constructor(disk: Disk) {
    this.disk = disk;
  }

  get isHolding(): boolean {
    return this.held !== undefined;
  }

  /** Resolves once no disk call is in flight except the paused one. */
  async quiet(): Promise<void> {
    for (let quietTurns = 0; quietTurns < 20; quietTurns++) {
      await setImmediate();
      if (this.inFlight.size > (this.isHolding ? 1 : 0)) quietTurns = 0;
    }
  }

  release(): void {
    this.held?.release();
  }

  readFile(path: string): Promise<Uint8Array | undefined> {
    return this.run('readFile', path, () => this.disk.readFile(path));
  }

  writeFile(path: string, content: Uint8Array): Promise<void> {
    return this.run('writeFile', path, () => this.disk.writeFile(path, content));
  }

  async openFile(path: string): Promise<DiskFile | undefined> {
    const file = await this.run('openFile', path, () => this.disk.openFile(path));
    if (file === undefined) return undefined;
    return {
      read: (...args) => this.run('readFile', path, () => file.read(...args)),
      write: (content, position) => file.write(content, position),
      sync: () => this.run('sync', path, () => file.sync()),
      close: () => this.run('closeFile', path, () => file.close()),
    };
  }

  rename(from: string, to: string): Promise<void> {
    return this.run('rename', from, () => {
      this.noteUsers('renamed', from);
      for (const path of this.damaged.keys()) if (path.startsWith(`${from}/`)) this.damaged.delete(path);
      return this.disk.rename(from, to);
    });
  }

  remove(path: string): Promise<void> {
    return this.run('remove', path, () => {
      this.noteUsers('removed', path);
      return this.disk.remove(path);
    });
  }

  makeDirectory(path: string): Promise<void> {
    return this.run('makeDirectory', path, () => this.disk.makeDirectory(path));
  }

  list(path: string): Promise<string[]> {
    return this.run('list', path, () => this.disk.list(path));
  }

  syncDirectory(path: string): Promise<void> {
    return this.run('syncDirectory', path, () => this.disk.syncDirectory(path));
  }

  databaseIsEmpty(path: string): Promise<boolean> {
    return this.disk.databaseIsEmpty(path);
  }

  async createDatabase(...args: Parameters<Disk['createDatabase']>): Promise<DiskDatabase> {
    return this.watched(args[0], await this.run('createDatabase', args[0], () => this.disk.createDatabase(...args)));
  }

  async openDatabase(...args: Parameters<Disk['openDatabase']>): Promise<DiskDatabase> {
    return this.watched(args[0], await this.run('openDatabase', args[0], () => this.disk.openDatabase(...args)));
  }

  private watched(path: string, database: DiskDatabase): DiskDatabase {
    return {
      write: (...args) => this.run('write', path, () => database.write(...args)),
      read: async (from, ...args) => {
        const values = await this.run('read', path, () => database.read(from, ...args));
        const damagedFrom = this.damaged.get(path) ?? Number.POSITIVE_INFINITY;
        return values.map((value, at) => (from + at >= damagedFrom ? value.map((byte) => byte ^ 1) : value));
      },
      scan: (visit) => this.run('scan', path, () => database.scan(visit)),
      settle: () => this.run('settle', path, () => database.settle()),
      close: () => this.run('close', path, () => database.close()),
    };
  }

  private async run<Result>(method: string, path: string, action: () => Promise<Result>): Promise<Result> {
    const call = { method, path };
    this.inFlight.add(call);
    try {
      if (this.held === undefined && this.holds(method, path)) {
        await new Promise<void>((resolve) => {
          this.held = { call, release: resolve };
        });
        this.held = undefined;
      }
      return await action();
    } finally {
      this.inFlight.delete(call);
    }
  }

  private noteUsers(verb: string, directory: string): void {
    for (const call of this.inFlight) {
      const { method, path } = call;
      if (!path.startsWith(`${directory}/`) || mayBeOvertaken(call)) continue;
      this.violations.push(`${directory} is ${verb} during ${method} of ${path}`);
    }
  }
}
