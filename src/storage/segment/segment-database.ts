import { FlotillaError, type GroupId, LIMITS, messageOf } from '../../base/index.js';
import type { Clock, MachineKinds, RecordSource, Timer } from '../../raft-group/index.js';
import type { DatabaseEntry, DatabaseOptions, DatabaseReader, Disk, DiskDatabase, IndexRange } from '../disk/index.js';
import { type Buffering, WriteBuffers } from './write-buffers.js';

/** What the storage tells of damage and its repair: for logs and metrics. */
export interface HealingObserver {
  /** A record in a sealed segment is damaged; none of it is served. */
  damaged(group: GroupId, segment: string, damage: FlotillaError): void;
  /** The segment was rebuilt, with so many records of other nodes. */
  repaired(
    group: GroupId,
    segment: string,
    range: { readonly from: number; readonly to: number; readonly fetched: number },
  ): void;
  /** It could not be, for now. */
  notRepaired(group: GroupId, segment: string, reason: string): void;
  /** So much of the sealed segments was verified in the background. */
  scrubbed(bytes: number): void;
}

/** What all logs of a node share to heal: where other copies are, which the storage is told once there are links. */
export interface Healing {
  source: RecordSource | undefined;
  readonly observer: HealingObserver;
  /** Whether so many bytes fit on the disk. */
  readonly disk: { readonly hasSpaceFor: (bytes: number) => boolean };
}

export const UNOBSERVED: HealingObserver = {
  damaged: () => undefined,
  repaired: () => undefined,
  notRepaired: () => undefined,
  scrubbed: () => undefined,
};

/** How one node's segment databases are opened and maintained. */
export interface DatabaseSettings {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly segmentBytes: number;
  /** The kinds of the groups' state machines. */
  readonly machines: MachineKinds;
  readonly openDatabases: OpenDatabaseCache;
  readonly tableReaders: OpenDatabaseCache;
  readonly healing: Healing;
  /** Opening a LevelDB writes; where that fails the node must stop as after every failed write. */
  readonly onFailure: (error: unknown) => void;
}

/**
 * The LevelDB of one segment. It opens on first use and may be closed whenever it is not in use; the segment that is
 * being written is `pinned` and stays open.
 */
export class SegmentDatabase implements Buffering {
  readonly path: string;
  /** See `DatabaseOptions.required`. */
  required: IndexRange = { first: 1, last: 0 };
  private readonly settings: DatabaseSettings;
  private pinned: boolean;
  private retired = false;
  private users = 0;
  private opened: Promise<DiskDatabase> | undefined;
  private closing: Promise<void> = Promise.resolve();
  private flushing: Promise<void> | undefined;
  private reader: Promise<DatabaseReader | undefined> | undefined;
  private readonly cachedReader: Closeable = { inUse: false, close: async () => this.dropReader() };
  private readonly waitingForIdle: (() => void)[] = [];

  constructor(path: string, settings: DatabaseSettings, pinned: boolean) {
    this.path = path;
    this.settings = settings;
    this.pinned = pinned;
  }

  /** Makes an empty LevelDB at a path that does not exist, its files durable; it stays open and pinned. */
  static async create(path: string, settings: DatabaseSettings): Promise<SegmentDatabase> {
    const database = new SegmentDatabase(path, settings, true);
    database.opened = database.open(() => settings.disk.createDatabase(path, databaseOptions(settings)));
    await database.opened;
    return database;
  }

  get inUse(): boolean {
    return this.users > 0;
  }

  get isRetired(): boolean {
    return this.retired;
  }

  /** Keeps it open from the next use on. */
  pin(): void {
    this.pinned = true;
    this.settings.openDatabases.forget(this);
  }

  /** It will not be written to for now, and may be closed while it has no reader. */
  unpin(): void {
    this.pinned = false;
  }

  /** See `DiskDatabase.write`. */
  async write(entries: readonly DatabaseEntry[], deleteFrom: number, deleteTo: number): Promise<void> {
    // A flush begins another write-ahead log, and makes the name of that file durable only at its end.
    if (this.flushing !== undefined) await this.flushing;
    await this.use((database) => database.write(entries, deleteFrom, deleteTo));
    const bytes = entries.reduce((sum, entry) => sum + entry.bytes.byteLength + BUFFERED_ENTRY_BYTES, 0);
    this.settings.openDatabases.writeBuffers.wrote(this, bytes);
  }

  async flush(): Promise<void> {
    if (this.retired) return;
    this.flushing = this.use((database) => database.settle()).catch(this.settings.onFailure);
    await this.flushing;
    this.flushing = undefined;
  }

  /** Makes opening it cheap, and closes it where it has no reader: it was unpinned. */
  async settle(): Promise<void> {
    this.settings.openDatabases.writeBuffers.forget(this);
    await this.use((database) => database.settle());
    if (!this.pinned && !this.inUse) await this.close();
  }

  /**
   * Closes it for good: its directory is about to go, or the log is closed. Waits for its users to end, and refuses new
   * ones.
   */
  async retire(): Promise<void> {
    this.retired = true;
    this.dropReader();
    await this.close();
  }

  /** Waits for its users to end. */
  async close(): Promise<void> {
    while (this.users > 0) await new Promise<void>((resolve) => this.waitingForIdle.push(resolve));
    this.settings.openDatabases.forget(this);
    this.settings.openDatabases.writeBuffers.forget(this);
    const { opened } = this;
    if (opened !== undefined) {
      this.opened = undefined;
      this.closing = opened.then((database) => database.close());
    }
    await this.closing;
  }

  /** Reads one value without opening a closed database. Returns undefined if the caller must {@link use} it instead. */
  async peek(index: number): Promise<Uint8Array | undefined> {
    const { disk, tableReaders } = this.settings;
    if (this.pinned || this.retired || this.opened !== undefined || disk.openReader === undefined) return undefined;
    this.reader ??= disk.openReader(this.path);
    tableReaders.used(this.cachedReader);
    // Opening the database meets the same failure, and reports it properly.
    return await this.reader.then((reader) => reader?.get(index)).catch(() => undefined);
  }

  private dropReader(): void {
    this.reader = undefined;
    this.settings.tableReaders.forget(this.cachedReader);
  }

  /** Runs an action with the database open. */
  async use<Result>(action: (database: DiskDatabase) => Promise<Result>): Promise<Result> {
    if (this.retired) throw new FlotillaError('DATA_LOSS', `${this.path} was removed, or the storage is closed`);
    this.users++;
    try {
      this.opened ??= this.open(() =>
        this.settings.disk.openDatabase(this.path, { required: this.required, ...databaseOptions(this.settings) }),
      );
      return await action(await this.opened);
    } finally {
      this.users--;
      if (this.users === 0) for (const resolve of this.waitingForIdle.splice(0)) resolve();
      if (!this.pinned && this.opened !== undefined) this.settings.openDatabases.used(this);
    }
  }

  private async open(action: () => Promise<DiskDatabase>): Promise<DiskDatabase> {
    // Opening may replace the tables.
    this.dropReader();
    try {
      await this.closing;
      return await action();
    } catch (error) {
      this.opened = undefined;
      if (error instanceof FlotillaError && error.code === 'DATA_LOSS') throw error;
      // It was closed, and nothing of it changes: its reader can be told to wait for space.
      if (error instanceof FlotillaError && error.code === 'DISK_NEARLY_FULL' && !this.pinned) throw error;
      const code = error instanceof FlotillaError ? error.code : 'INTERNAL';
      const failure = new FlotillaError(code, `${this.path} can't be opened: ${messageOf(error)}`, { cause: error });
      this.settings.onFailure(failure);
      // The node stops. A reader is to ask another one, and nothing of what it came for has an unknown outcome.
      throw this.pinned ? failure : new FlotillaError('SHUTTING_DOWN', failure.message, { cause: failure });
    }
  }
}

/** Less than this is not worth a flush, however small segments are. */
const BUFFERED_BYTES_MIN = 1024 * 1024;

/** What LevelDB keeps in memory with each record. */
const BUFFERED_ENTRY_BYTES = 50;

/**
 * Larger than a segment, so that the records of the segment being written stay in the write-ahead log and are not
 * written a second time while they are hot. LevelDB counts {@link BUFFERED_ENTRY_BYTES} towards it.
 */
function databaseOptions({ segmentBytes }: DatabaseSettings): DatabaseOptions {
  return { writeBufferBytes: Math.min(2 ** 30, 1.5 * segmentBytes + 2 * LIMITS.writeGroupBytes) };
}

/** Something that can be closed while it is not in use, and opens again by itself. */
export interface Closeable {
  readonly inUse: boolean;
  close(): Promise<void>;
}

/**
 * Bounds how many sealed segments a node holds open, over all groups: the least recently used is closed first, and one
 * without a reader for a while is closed anyway, because an open LevelDB holds files and memory.
 */
export class OpenDatabaseCache {
  /** Bounds the memory of those that are written to, which stay open. */
  readonly writeBuffers: WriteBuffers;
  /** The least recently used first, with the time of its last use on a monotonic clock. */
  private readonly lastUseMs = new Map<Closeable, number>();
  private readonly clock: Clock;
  private readonly onFailure: (error: unknown) => void;
  private readonly limit: number;
  private readonly idleMs: number;
  private timer: Timer | undefined;

  constructor(
    clock: Clock,
    onFailure: (error: unknown) => void,
    segmentBytes: number,
    limit: number = LIMITS.openSealedSegments,
    idleMs: number = LIMITS.sealedSegmentIdleMs,
  ) {
    this.writeBuffers = new WriteBuffers(Math.max(BUFFERED_BYTES_MIN, LIMITS.bufferedSegments * segmentBytes));
    this.clock = clock;
    this.onFailure = onFailure;
    this.limit = limit;
    this.idleMs = idleMs;
  }

  get size(): number {
    return this.lastUseMs.size;
  }

  used(database: Closeable): void {
    this.lastUseMs.delete(database);
    this.lastUseMs.set(database, this.clock.nowMs());
    this.closeSome((_, excess) => excess > 0);
    this.watch();
  }

  forget(database: Closeable): void {
    this.lastUseMs.delete(database);
  }

  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.lastUseMs.clear();
  }

  private closeSome(due: (idleMs: number, excess: number) => boolean): void {
    const now = this.clock.nowMs();
    for (const [database, usedMs] of this.lastUseMs) {
      if (!due(now - usedMs, this.lastUseMs.size - this.limit)) return;
      if (database.inUse) continue;
      this.lastUseMs.delete(database);
      database.close().catch(this.onFailure);
    }
  }

  private watch(): void {
    if (this.timer !== undefined || this.lastUseMs.size === 0) return;
    this.timer = this.clock.after(this.idleMs, () => {
      this.timer = undefined;
      this.closeSome((idleMs) => idleMs >= this.idleMs);
      this.watch();
    });
  }
}
