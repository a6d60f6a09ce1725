import { join } from 'node:path';
import { Semaphore } from '../async/index.ts';
import { defaultSegmentBytes, FlotillaError, type GroupId, LIMITS, messageOf, VERSION_7 } from '../base/index.ts';
import type {
  Clock,
  GroupDirectory,
  GroupRestoring,
  MachineKinds,
  NewGroup,
  PersistRequest,
  RecordSource,
  UnfinishedGroup,
} from '../raft-group/index.ts';
import { DEFAULT_GROUP, type StreamLog, type StreamStorage } from '../stream/index.ts';
import { ExpectedFiles, groupEntriesAmong, groupIdsAmong, type NodeDirectory } from './directory/index.ts';
import { type Disk, guardedVersionOf, isDataLoss, removeDirectories, systemCodeOf } from './disk/index.ts';
import { OpenFiles, writeInThread } from './index-files/index.ts';
import { nodeDisk, unsyncedDisk } from './level/index.ts';
import {
  cleanGroupsDirectory,
  createGroupFiles,
  type GroupSettings,
  type GroupStore,
  type JournaledRecords,
  type NodePurge,
  notStored,
  openGroup,
  ReplicaMarkers,
  Scrubber,
  scrubPlan,
  Tombstones,
  Writer,
} from './log/index.ts';
import { Quarantine, type QuarantinePolicy } from './quarantine.ts';
import { OpenDatabaseCache, type RepairContext, type RepairObserver, UNOBSERVED } from './segment/index.ts';
import { stageGroup } from './staged-group.ts';

export interface StorageOptions {
  readonly directory: Pick<NodeDirectory, 'path' | 'groupsPath' | 'identity'> &
    Partial<Pick<NodeDirectory, 'scrub' | 'expectedFiles'>>;
  readonly clock: Clock;
  readonly machines: MachineKinds;
  /** The disk that holds the directory. Default: {@link nodeDisk}. */
  readonly disk?: Disk;
  /** The size at which a segment is sealed and the next one started. Default: `defaultSegmentBytes()`. */
  readonly segmentBytes?: number;
  /** How many Raft groups must write at once for the journal to be used. Default: 3. */
  readonly sharingGroups?: number | undefined;
  /** Whether the disk has space for non-essential writes. Default: always true. */
  readonly isDiskOk?: () => boolean;
  /** Whether `bytes` fit on the disk without using the ballast, which the next start needs. Default: always true. */
  readonly hasSpaceFor?: (bytes: number) => boolean;
  /** The free space above the minimum at which writes are rejected. Default: unlimited. */
  readonly spareBytes?: () => number;
  /** Default: no replica is quarantined, and corruption fails the whole storage. */
  readonly quarantine?: QuarantinePolicy | undefined;
  /** Receives reports of corruption and repairs. */
  readonly observer?: RepairObserver;
  /** Called once, with the first failure. The process must stop, and verify its data on the next start. */
  readonly onFailure?: (error: unknown) => void;
}

/**
 * Opens and verifies every Raft group in a node's directory. Throws DATA_LOSS if one has lost acknowledged data and
 * cannot be quarantined.
 */
export async function openStorage(options: StorageOptions): Promise<LevelStorage> {
  const storage = new LevelStorage(options);
  try {
    await storage.openGroups();
  } catch (error) {
    await storage.abandon();
    throw error;
  }
  return storage;
}

/** Implements {@link Storage} with files and one database per segment. */
export class LevelStorage implements StreamStorage, GroupDirectory, GroupRestoring {
  readonly quarantine: Quarantine;
  private readonly directory: StorageOptions['directory'];
  private readonly settings: GroupSettings;
  private readonly isDiskOk: () => boolean;
  private readonly hasSpaceFor: (bytes: number) => boolean;
  private readonly onFailure: ((error: unknown) => void) | undefined;
  private readonly stores = new Map<GroupId, GroupStore>();
  /** Raft groups that are being removed and accept no more writes. */
  private readonly removing = new Set<GroupId>();
  /** Replicas whose creation has not completed. They have not participated in consensus. */
  private readonly unopened = new Set<GroupId>();
  private readonly expected: ExpectedFiles;
  private readonly markers: ReplicaMarkers;
  private readonly writer: Writer;
  private readonly opening = new Semaphore(LIMITS.groupsOpenedAtOnce);
  private readonly repairContext: RepairContext;
  private readonly scrubber: Scrubber;
  /** In-flight creations and removals of Raft groups. */
  private readonly changes = new Set<Promise<unknown>>();
  /** The first write failure. LevelDB may report success for lost writes after it, so nothing more is written. */
  private failure: FlotillaError | undefined;
  private closed = false;

  /** Use {@link openStorage}. */
  constructor({
    directory,
    clock,
    machines,
    disk = nodeDisk,
    segmentBytes = defaultSegmentBytes(),
    sharingGroups,
    isDiskOk = () => true,
    hasSpaceFor = () => true,
    spareBytes = () => Number.POSITIVE_INFINITY,
    observer = UNOBSERVED,
    quarantine: policy,
    onFailure,
  }: StorageOptions) {
    const fail = (error: unknown): void => this.fail(error);
    this.directory = directory;
    this.isDiskOk = isDiskOk;
    this.hasSpaceFor = hasSpaceFor;
    this.onFailure = onFailure;
    const expected = directory.expectedFiles ?? new ExpectedFiles();
    this.expected = expected;
    this.markers = new ReplicaMarkers(disk, directory.groupsPath, expected);
    this.repairContext = { source: undefined, observer, disk: { hasSpaceFor } };
    this.settings = {
      disk,
      clock,
      segmentBytes,
      machines,
      tombstones: new Tombstones(disk, directory.groupsPath, directory.identity, expected),
      openDatabases: new OpenDatabaseCache(clock, fail, segmentBytes),
      tableReaders: new OpenDatabaseCache(clock, fail, segmentBytes, LIMITS.tableReaders, LIMITS.tableReaderIdleMs),
      indexFiles: {
        disk,
        segmentBytes,
        openFiles: new OpenFiles(disk),
        hasSpaceFor: (bytes) => isDiskOk() && bytes <= spareBytes(),
        writeInThread: disk.isOfHost === true ? writeInThread : undefined,
      },
      repair: this.repairContext,
      thinsCheckpoints: () => guardedVersionOf(directory.identity) >= VERSION_7,
      onFailure: fail,
    };
    const { stores } = this;
    const { writeBuffers } = this.settings.openDatabases;
    const writing = { disk, clock, groupsPath: directory.groupsPath, stores, expected, isDiskOk, onFailure: fail };
    this.writer = new Writer({ ...writing, writeBuffers, sharingGroups, boot: directory.identity.bootCounter });
    const { settings, removing, markers: held, writer } = this;
    this.quarantine = new Quarantine({
      policy,
      groupsPath: directory.groupsPath,
      settings,
      stores,
      removing,
      held,
      expected,
      writer,
    });
    this.scrubber = new Scrubber({
      clock,
      observer,
      plan: scrubPlan(directory, () => [...stores.values()], settings),
    });
  }

  async openGroups(): Promise<void> {
    const names = await cleanGroupsDirectory(this.settings, this.directory.groupsPath);
    const corrupt = await this.quarantine.load(names);
    await this.writer.journal.recover(names, this.directory.identity, async (journaled) => {
      const open = (id: GroupId): Promise<unknown> =>
        this.open(id, journaled).catch((error) => (isDataLoss(error) ? corrupt.set(id, error) : Promise.reject(error)));
      const opening = groupIdsAmong(names).map((id) => corrupt.has(id) || this.opening.run(() => open(id)));
      for (const outcome of await Promise.allSettled(opening)) if (outcome.status === 'rejected') throw outcome.reason;
      await this.quarantine.moveAll(corrupt, journaled);
    });
    // Make the previous run's deletions durable. If a power failure brought a deleted file back, it would look like an
    // outdated copy.
    await this.settings.disk.syncDirectory(this.directory.groupsPath);
    await this.expected.add(...groupEntriesAmong(await this.settings.disk.list(this.directory.groupsPath)));
    await this.markers.complete(names, this.groups());
    await this.settings.tombstones.stamp();
  }

  private async open(id: GroupId, journaled: JournaledRecords): Promise<void> {
    const store = await openGroup(this.pathOf(id), id, this.directory.identity, this.settingsOf(id), journaled);
    this.stores.set(id, store);
    if (this.directory.identity.clusterId !== undefined || store.untouched) return;
    throw new FlotillaError(
      'FOREIGN_NODE',
      `${this.pathOf(id)} holds records and ${this.directory.path} belongs to no cluster: its identity file ` +
        'was replaced; put the right one back',
    );
  }

  /** Returns the settings for one replica, which keep its corruption from failing the others. */
  private settingsOf(id: GroupId): GroupSettings {
    const contain = (error: unknown): boolean => this.quarantine.contain(id, error);
    // The writer reports its own failures.
    const wakeWriter = (): void => void this.persist([{ group: id, records: [] }]).catch(() => undefined);
    const nodePurge: NodePurge = {
      hasSpaceFor: this.settings.indexFiles.hasSpaceFor,
      removeJournal: () =>
        this.closed || this.failure !== undefined
          ? Promise.reject(closedStorage())
          : this.trackChange(this.writer.removeJournal()),
      deleteCopies: (erasure, isVoter) => this.quarantine.deleteCopies({ group: id, isVoter, ...erasure }),
    };
    return {
      ...this.settings,
      wakeWriter,
      countWritten: (bytes) => {
        this.writer.bytesWritten += bytes;
      },
      contain,
      nodePurge,
      onFailure: (error) => contain(error) || this.fail(error),
    };
  }

  /** Enables repairs that fetch records from `source`, and starts the background scrub. */
  heal(source: RecordSource): void {
    this.repairContext.source = source;
    this.scrubber.start();
  }

  /** Returns the Raft group ids in ascending order. */
  groups(): GroupId[] {
    return [...this.stores.keys()].sort((a, b) => a - b);
  }

  /** The total bytes of records written so far. */
  get bytesWritten(): number {
    return this.writer.bytesWritten;
  }

  /** Whether no write is running or queued. */
  get isIdle(): boolean {
    return this.writer.isIdle;
  }

  group(id: GroupId): StreamLog {
    return this.storeOf(id);
  }

  /** See `GroupDirectory`. Replaces an unused Raft group that an interrupted cluster formation left behind. */
  createGroup(created: NewGroup): Promise<StreamLog> {
    return this.trackChange(this.opening.run(() => this.create(created)));
  }

  private async create(created: NewGroup): Promise<StreamLog> {
    if (this.failure !== undefined) throw this.failure;
    if (this.closed) throw closedStorage();
    // A node cannot start without Raft group 0 and the default stream.
    const isRequired = created.group <= DEFAULT_GROUP && this.quarantine.notes.has(created.group);
    if (!isRequired && !this.hasSpaceFor(LIMITS.newGroupFreeBytes))
      throw new FlotillaError('DISK_NEARLY_FULL', "this node's disk has no space for another replica");
    const path = this.pathOf(created.group);
    const present = this.stores.get(created.group);
    if (present !== undefined) {
      if (this.directory.identity.clusterId !== undefined || !present.untouched) {
        throw new FlotillaError('INVALID_ARGUMENT', `group ${created.group} already exists in ${path}`);
      }
      this.stores.delete(created.group);
      await present.close(false);
      await this.markers.remove(created.group);
      await removeDirectories(this.settings.disk, path);
    }
    // No earlier boot can have written to the new replica, so its files must carry the current boot number.
    const { bootCounter } = this.directory.identity;
    const { group } = created;
    try {
      await this.discardUnopened(group);
      this.unopened.add(group);
      const replica = this.quarantine.replacementId(group);
      await createGroupFiles(path, { ...created, replica }, bootCounter, this.settings);
      const store = await this.adopt(group, { bootCounter });
      this.unopened.delete(group);
      return store;
    } catch (cause) {
      // After an I/O error the node must stop. Any other failure can be retried.
      if (cause instanceof FlotillaError || (systemCodeOf(cause) ?? 'EIO') === 'EIO') throw cause;
      throw new FlotillaError('NOT_READY', `failed to create ${path}: ${messageOf(cause)}`, { cause });
    }
  }

  private async discardUnopened(id: GroupId): Promise<void> {
    const { disk } = this.settings;
    if (!this.unopened.has(id) || !(await disk.list(this.directory.groupsPath)).includes(String(id))) return;
    await this.markers.remove(id);
    await removeDirectories(disk, this.pathOf(id));
  }

  /**
   * Creates the `.held` file for a new replica and opens the replica. The replica's directory must already be in place.
   */
  private async adopt(id: GroupId, boots: Parameters<typeof openGroup>[2]): Promise<GroupStore> {
    await this.markers.add(id);
    const store = await openGroup(this.pathOf(id), id, boots, this.settingsOf(id));
    this.stores.set(id, store);
    return store;
  }

  /** See `GroupRestoring`. */
  restoreGroup(created: NewGroup): Promise<UnfinishedGroup> {
    const { directory, settings, isDiskOk } = this;
    const { disk, clock, machines, segmentBytes } = settings;
    const { path, identity } = directory;
    const unsynced = unsyncedDisk(disk);
    return stageGroup(created, {
      disk,
      isDiskOk,
      path: this.pathOf(created.group),
      open: (groupsPath) =>
        openStorage({ directory: { path, groupsPath, identity }, clock, machines, disk: unsynced, segmentBytes }),
      publish: async (move) => {
        if (this.closed) throw closedStorage();
        await this.trackChange(move().then(() => this.adopt(created.group, directory.identity)));
      },
    });
  }

  /** See `GroupDirectory`. */
  async retireGroup(id: GroupId): Promise<void> {
    await this.drainWritesTo(id);
    const written = this.settings.tombstones.write(id, this.storeOf(id).tombstone);
    await this.trackChange(written.then(() => this.remove(id)));
    await this.quarantine.release(id);
  }

  retiredGroups(): GroupId[] {
    return this.settings.tombstones.groups();
  }

  /** See `GroupDirectory`. Readers of the Raft group fail with SHUTTING_DOWN. */
  async removeGroup(id: GroupId): Promise<void> {
    if (this.stores.has(id)) {
      await this.drainWritesTo(id);
      await this.trackChange(this.remove(id));
    }
    await this.trackChange(this.settings.tombstones.remove(id));
    await this.quarantine.release(id);
  }

  /** Waits for all pending writes to the Raft group, by queuing an empty write after them, and rejects later ones. */
  private async drainWritesTo(id: GroupId): Promise<void> {
    if (this.quarantine.isMarkedCorrupt(id)) return await this.quarantine.requireIntact(id);
    // An earlier attempt to remove the Raft group may have failed.
    this.removing.delete(id);
    const written = this.persist([{ group: id, records: [] }]);
    if (this.stores.has(id)) this.removing.add(id);
    await Promise.allSettled([written]);
    await this.quarantine.requireIntact(id);
    await written;
  }

  /** Tracks a change, so that closing the storage waits for it. */
  private async trackChange<Result>(change: Promise<Result>): Promise<Result> {
    this.changes.add(change);
    try {
      return await change;
    } finally {
      this.changes.delete(change);
    }
  }

  private async remove(id: GroupId): Promise<void> {
    const store = this.storeOf(id);
    await this.writer.dismiss(id);
    this.removing.delete(id);
    await store.close(false);
    await this.markers.remove(id);
    await removeDirectories(this.settings.disk, this.pathOf(id));
  }

  persist(requests: readonly PersistRequest[]): Promise<void> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    if (this.closed) return Promise.reject(closedStorage());
    for (const { group } of requests)
      if (!this.stores.has(group) || this.removing.has(group)) return Promise.reject(notStored(group));
    return this.writer.persist(requests);
  }

  /** Finishes the pending writes, and then closes all files. */
  async close(): Promise<void> {
    this.closed = true;
    await this.writer.finish();
    const { failure } = this;
    await this.abandon();
    if (this.failure !== undefined && this.failure !== failure) throw this.failure;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Like {@link close}, but also rejects after an earlier failure, which may have lost writes to an unsynced disk. */
  async closeIntact(): Promise<void> {
    await this.close();
    if (this.failure !== undefined) throw this.failure;
  }

  /** Closes without waiting for writes. */
  async abandon(): Promise<void> {
    const scrubbed = this.scrubber.stop();
    await Promise.allSettled([...this.changes, this.quarantine.close()]);
    const stores = [...this.stores.values()];
    this.stores.clear();
    const closed = await Promise.allSettled([
      ...stores.map((store) => store.close(this.failure === undefined && this.closed)),
      this.writer.journal.close(),
    ]);
    await scrubbed;
    this.settings.openDatabases.stop();
    this.settings.tableReaders.stop();
    for (const outcome of closed) if (outcome.status === 'rejected') this.fail(outcome.reason);
  }

  private fail(error: unknown): void {
    if (this.failure !== undefined) return;
    this.failure =
      error instanceof FlotillaError
        ? error
        : new FlotillaError('INTERNAL', `a write failed; the node must stop: ${messageOf(error)}`, { cause: error });
    this.writer.stop(this.failure);
    this.onFailure?.(this.failure);
  }

  private storeOf(id: GroupId): GroupStore {
    const store = this.stores.get(id);
    if (store === undefined) throw notStored(id);
    return store;
  }

  private pathOf(id: GroupId): string {
    return join(this.directory.groupsPath, String(id));
  }
}

function closedStorage(): FlotillaError {
  return new FlotillaError('SHUTTING_DOWN', 'the storage is closed');
}
