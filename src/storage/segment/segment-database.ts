import { FlotillaError, type GroupId, ignoreFailure, LIMITS, messageOf } from '../../base/index.ts';
import type { Clock, MachineKinds, RecordSource, Timer } from '../../raft-group/index.ts';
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
} from '../disk/index.ts';
import { type Buffering, WriteBuffers } from './write-buffers.ts';

/** Receives reports of corruption and repairs, for logs and metrics. */
export interface RepairObserver extends FileObserver {
  /** Called when a corrupt record is found in a segment. The corrupt data is never served. */
  damaged(group: GroupId, segment: string, corruption: FlotillaError): void;
  /** Called when a segment has been rebuilt. `fetched` is the number of records that came from peers. */
  repaired(
    group: GroupId,
    segment: string,
    range: { readonly from: number; readonly to: number; readonly fetched: number },
  ): void;
  /** Called when a repair attempt has failed. It may be retried later. */
  notRepaired(group: GroupId, segment: string, reason: string): void;
  /** Called with the number of bytes that the scrub has verified. */
  scrubbed(bytes: number): void;
}

/** The repair dependencies that all logs of a node share. `source` is set once the peer links exist. */
export interface RepairContext {
  source: RecordSource | undefined;
  readonly observer: RepairObserver;
  /** Reports whether the disk has space for a given number of bytes. */
  readonly disk: { readonly hasSpaceFor: (bytes: number) => boolean };
}

export const UNOBSERVED: RepairObserver = {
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
  /** The supported state machine kinds. */
  readonly machines: MachineKinds;
  readonly openDatabases: OpenDatabaseCache;
  readonly tableReaders: OpenDatabaseCache;
  readonly repair: RepairContext;
  /** Whether the directory is closed to the releases that expect a checkpoint in every segment. */
  readonly thinsCheckpoints?: () => boolean;
  /** Quarantines the replica if `error` reports corruption. Returns whether it is being quarantined. */
  readonly contain?: (error: unknown) => boolean;
  /** Adds to the node's count of written bytes, for records that do not pass through its writer. */
  readonly countWritten?: (bytes: number) => void;
  /** Queues an empty write, after which the writer seals a full or corrupt segment. */
  readonly wakeWriter?: () => void;
  /** Stops the node. Opening a LevelDB writes to disk, so a failure to open one counts as a failed write. */
  readonly onFailure: (error: unknown) => void;
}

/**
 * The LevelDB of one segment. It opens on first use and may be closed whenever it is not in use. Its files are verified
 * on every open. The segment being written is `pinned`, so only the disk's handle pool closes it.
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
  private readonly peeks = new Set<Promise<unknown>>();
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

  /** Durably creates an empty, pinned LevelDB at a path that does not exist yet. */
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

  /** Keeps the database open for an upcoming write. */
  touch(): void {
    this.handle.touch();
  }

  /** Exempts the database from the limit on open sealed segments. */
  pin(): void {
    this.pinned = true;
    this.settings.openDatabases.forget(this);
  }

  /** Marks the database as no longer written to, so that it may be closed when it has no readers. */
  unpin(): void {
    this.pinned = false;
  }

  /** See `DiskDatabase.write`. */
  async write(entries: readonly DatabaseEntry[], deleteFrom: number, deleteTo: number): Promise<void> {
    // A flush starts a new write-ahead log, whose file name is durable only when the flush ends.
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

  /** Flushes the database so that reopening it is cheap, and closes it if it is unpinned and has no readers. */
  async settle(): Promise<void> {
    this.settings.openDatabases.writeBuffers.forget(this);
    await this.use((database) => database.settle());
    if (!this.pinned && !this.inUse) await this.close();
  }

  /**
   * Closes the database permanently, before its directory is removed or when the log closes. Waits for current users
   * and rejects new ones.
   */
  async retire(): Promise<void> {
    this.retired = true;
    this.dropReader();
    await this.close();
    if (this.peeks.size > 0) await Promise.all(this.peeks);
  }

  /** Waits for current users before closing. */
  close(): Promise<void> {
    return this.handle.close();
  }

  private async closeDatabase(database: DiskDatabase, isIdle: boolean): Promise<void> {
    const { openDatabases, repair } = this.settings;
    const bytes = openDatabases.writeBuffers.bytesOf(this);
    openDatabases.forget(this);
    openDatabases.writeBuffers.forget(this);
    try {
      // Flush an idle database before closing it. Otherwise the next write would wait for the recovery of a large
      // write-ahead log.
      if (isIdle && bytes >= BUFFERED_BYTES_MIN && repair.disk.hasSpaceFor(bytesToOpen(bytes))) await database.settle();
    } finally {
      await database.close();
    }
  }

  /** Reads a closed database without opening it. Returns undefined if the caller must {@link use} it instead. */
  async peek<Result>(read: (reader: DatabaseReader) => Promise<Result> | undefined): Promise<Result | undefined> {
    const { disk, tableReaders } = this.settings;
    if (this.pinned || this.retired || this.handle.isOpen || disk.openReader === undefined) return undefined;
    this.reader ??= disk.openReader(this.path);
    const { reader } = this;
    tableReaders.used(this.cachedReader);
    // Opening the database will hit the same failure and report it properly.
    const peeking = reader.then((opened) => opened && read(opened)).catch(ignoreFailure);
    this.peeks.add(peeking);
    const result = await peeking;
    this.peeks.delete(peeking);
    return result;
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
    const { disk, repair, segmentBytes } = this.settings;
    const options = databaseOptions(this.settings);
    // Opening may replace the tables.
    this.dropReader();
    try {
      if (!this.exists) return await disk.createDatabase(this.path, options);
      const mayMerge = this.pinned && repair.disk.hasSpaceFor(bytesToOpen(segmentBytes));
      return await disk.openDatabase(this.path, { required: this.required, mayMerge, ...options });
    } catch (error) {
      const code = error instanceof FlotillaError ? error.code : 'INTERNAL';
      // These errors affect no record, so a read can simply fail. A write reports its own failure.
      if (code === 'DATA_LOSS' || code === 'DISK_NEARLY_FULL' || code === 'LIMIT_REACHED') throw error;
      const failure = new FlotillaError(code, `${this.path} can't be opened: ${messageOf(error)}`, { cause: error });
      if (!this.exists) throw failure;
      this.settings.onFailure(failure);
      // The node is stopping. SHUTTING_DOWN makes a reader try another node, and does not imply an unknown outcome.
      throw this.pinned ? failure : new FlotillaError('SHUTTING_DOWN', failure.message, { cause: failure });
    }
  }
}

/** The minimum buffered size that is worth a flush, regardless of the segment size. */
const BUFFERED_BYTES_MIN = 1024 * 1024;

/** LevelDB's memory overhead per record. */
const BUFFERED_ENTRY_BYTES = 50;

/**
 * The write buffer is larger than a segment, so that the open segment's records stay in the write-ahead log and are not
 * written a second time while they are hot. Each record also uses {@link BUFFERED_ENTRY_BYTES} of it.
 */
function databaseOptions({ segmentBytes }: DatabaseSettings): DatabaseOptions {
  return { writeBufferBytes: Math.min(2 ** 30, 1.5 * segmentBytes + 2 * LIMITS.writeGroupBytes) };
}

/** A resource that can be closed while it is not in use, and that reopens automatically. */
export interface Closeable {
  readonly inUse: boolean;
  close(): Promise<void>;
}

/**
 * Limits the number of open sealed segments across all Raft groups of a node, because an open LevelDB uses descriptors
 * and memory. Closes the least recently used one first, and any that has been idle for a while.
 */
export class OpenDatabaseCache {
  /** Limits the memory of the databases that are being written to. */
  readonly writeBuffers: WriteBuffers;
  /** The monotonic time of each database's last use, least recently used first. */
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
