import { FlotillaError, type GroupId, LIMITS, messageOf } from '../../base/index.js';
import type { Clock, MachineKinds, RecordSource, Timer } from '../../raft-group/index.js';
import {
  bytesToOpen,
  type DatabaseEntry,
  type DatabaseOptions,
  type DatabaseReader,
  type Disk,
  type DiskDatabase,
  type FileObserver,
  type IndexRange,
  PooledHandle,
} from '../disk/index.js';
import { type Buffering, WriteBuffers } from './write-buffers.js';

/** What the storage tells of damage and its repair: for logs and metrics. */
export interface HealingObserver extends FileObserver {
  /** A record in a segment is damaged; none of it is served. */
  damaged(group: GroupId, segment: string, damage: FlotillaError): void;
  /** The segment was rebuilt, with so many records of other nodes. */
  repaired(
    group: GroupId,
    segment: string,
    range: { readonly from: number; readonly to: number; readonly fetched: number },
  ): void;
  /** It could not be, for now. */
  notRepaired(group: GroupId, segment: string, reason: string): void;
  /** This many bytes were verified in the background. */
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
  /** Quarantines the replica if `error` reports corruption. Returns whether it is being quarantined. */
  readonly contain?: (error: unknown) => boolean;
  /** Queues an empty write, after which the writer seals a full or corrupt segment. */
  readonly wakeWriter?: () => void;
  /** Opening a LevelDB writes; where that fails the node must stop as after every failed write. */
  readonly onFailure: (error: unknown) => void;
}

/**
 * The LevelDB of one segment. It opens on first use and may be closed whenever it is not in use. Every opening
 * verifies its files first. The segment that is being written is `pinned`: only the disk's budget closes it.
 */
export class SegmentDatabase implements Buffering {
  readonly path: string;
  /** See `DatabaseOptions.required`. */
  required: IndexRange = { first: 1, last: 0 };
  private readonly settings: DatabaseSettings;
  private pinned: boolean;
  private retired = false;
  private exists = true;
  private readonly handle: PooledHandle<DiskDatabase>;
  private flushing: Promise<void> | undefined;
  private reader: Promise<DatabaseReader | undefined> | undefined;
  private readonly cachedReader: Closeable = { inUse: false, close: async () => this.dropReader() };

  constructor(path: string, settings: DatabaseSettings, pinned: boolean) {
    this.path = path;
    this.settings = settings;
    this.pinned = pinned;
    this.handle = new PooledHandle({
      pool: settings.disk.budget?.databases,
      open: () => this.open(),
      close: (database, isIdle) => this.closeDatabase(database, isIdle),
      onFailure: settings.onFailure,
    });
  }

  /** Makes an empty LevelDB at a path that does not exist, its files durable; it is pinned. */
  static async create(path: string, settings: DatabaseSettings): Promise<SegmentDatabase> {
    const database = new SegmentDatabase(path, settings, true);
    database.exists = false;
    await database.use(async () => undefined);
    database.exists = true;
    return database;
  }

  get inUse(): boolean {
    return this.handle.inUse;
  }

  get isOpen(): boolean {
    return this.handle.isOpen;
  }

  get isRetired(): boolean {
    return this.retired;
  }

  /** Keeps it open for a write that will follow. */
  touch(): void {
    this.handle.touch();
  }

  /** Exempts it from the limit on open sealed segments. */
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
    if (this.handle.isOpen) this.settings.openDatabases.writeBuffers.wrote(this, bytes);
  }

  async flush(): Promise<void> {
    if (this.retired || !this.handle.isOpen) return;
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
  close(): Promise<void> {
    return this.handle.close();
  }

  private async closeDatabase(database: DiskDatabase, isIdle: boolean): Promise<void> {
    const { openDatabases, healing } = this.settings;
    const bytes = openDatabases.writeBuffers.bytesOf(this);
    openDatabases.forget(this);
    openDatabases.writeBuffers.forget(this);
    try {
      // Otherwise the next write would wait for the recovery of a large write-ahead log.
      if (isIdle && bytes >= BUFFERED_BYTES_MIN && healing.disk.hasSpaceFor(bytesToOpen(bytes)))
        await database.settle();
    } finally {
      await database.close();
    }
  }

  /** Reads one value without opening a closed database. Returns undefined if the caller must {@link use} it instead. */
  async peek(index: number): Promise<Uint8Array | undefined> {
    const { disk, tableReaders } = this.settings;
    if (this.pinned || this.retired || this.handle.isOpen || disk.openReader === undefined) return undefined;
    this.reader ??= disk.openReader(this.path);
    tableReaders.used(this.cachedReader);
    // Opening the database meets the same failure, and reports it properly.
    return await this.reader.then((reader) => reader?.get(index)).catch(() => undefined);
  }

  /** Makes the next read of a sealed segment verify its files again, unless a reader is using it right now. */
  async dropCaches(): Promise<void> {
    this.dropReader();
    if (!this.pinned && !this.inUse && this.settings.disk.checkDatabase !== undefined) await this.close();
  }

  private dropReader(): void {
    this.reader = undefined;
    this.settings.tableReaders.forget(this.cachedReader);
  }

  /** Runs an action with the database open. */
  async use<Result>(action: (database: DiskDatabase) => Promise<Result>): Promise<Result> {
    if (this.retired) throw new FlotillaError('DATA_LOSS', `${this.path} was removed, or the storage is closed`);
    try {
      return await this.handle.use(action);
    } finally {
      if (!this.pinned && this.handle.isOpen) this.settings.openDatabases.used(this);
    }
  }

  private async open(): Promise<DiskDatabase> {
    const { disk, healing, segmentBytes } = this.settings;
    const options = databaseOptions(this.settings);
    // Opening may replace the tables.
    this.dropReader();
    try {
      if (!this.exists) return await disk.createDatabase(this.path, options);
      const mayMerge = this.pinned && healing.disk.hasSpaceFor(bytesToOpen(segmentBytes));
      return await disk.openDatabase(this.path, { required: this.required, mayMerge, ...options });
    } catch (error) {
      const code = error instanceof FlotillaError ? error.code : 'INTERNAL';
      // No record is affected, so a read can simply fail. A write reports its own failure.
      if (code === 'DATA_LOSS' || code === 'DISK_NEARLY_FULL' || code === 'LIMIT_REACHED') throw error;
      const failure = new FlotillaError(code, `${this.path} can't be opened: ${messageOf(error)}`, { cause: error });
      if (!this.exists) throw failure;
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
  /** Bounds the memory of those that are written to. */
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
