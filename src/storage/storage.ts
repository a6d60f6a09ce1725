import { join } from 'node:path';
import { defaultSegmentBytes, FlotillaError, type GroupId, LIMITS, messageOf } from '../base/index.js';
import {
  type Clock,
  type GroupFolder,
  type GroupRestoring,
  type MachineKinds,
  type NewGroup,
  type PersistRequest,
  type RecordSource,
  Semaphore,
  type UnfinishedGroup,
} from '../raft-group/index.js';
import type { StreamLog, StreamStorage } from '../stream/index.js';
import { groupIdsAmong, type NodeDirectory } from './directory/index.js';
import { type Disk, removeDirectories } from './disk/index.js';
import { mergeInThread, OpenFiles } from './index-files/index.js';
import { nodeDisk } from './level/index.js';
import {
  createGroupFiles,
  type GroupSettings,
  type GroupStore,
  type JournaledRecords,
  notStored,
  openGroup,
  ReplicaNotes,
  Scrubber,
  Tombstones,
  tidyGroupsFolder,
  unfinishedPathOf,
  Writer,
} from './log/index.js';
import { type Healing, type HealingObserver, OpenDatabaseCache, UNOBSERVED } from './segment/index.js';

export interface StorageOptions {
  readonly directory: Pick<NodeDirectory, 'path' | 'groupsPath' | 'identity'>;
  readonly clock: Clock;
  readonly machines: MachineKinds;
  /** What the directory is on. Default: {@link nodeDisk}. */
  readonly disk?: Disk;
  /** A segment that holds more is sealed and the next one begun. Default: `defaultSegmentBytes()`. */
  readonly segmentBytes?: number;
  /** Whether the disk has space for what can wait. Default: it has. */
  readonly isDiskOk?: () => boolean;
  /** Whether so many bytes fit, and leave the ballast alone, which the next start needs. Default: they do. */
  readonly hasSpaceFor?: (bytes: number) => boolean;
  /** The free space above the minimum at which writes are refused. Default: unlimited. */
  readonly spareBytes?: () => number;
  /** Told of damage and its repair. */
  readonly observer?: HealingObserver;
  /** Called once, with the first failure: the process must stop, and verify its data on the next start. */
  readonly onFailure?: (error: unknown) => void;
}

/**
 * Opens and verifies every group in a node's directory. Throws DATA_LOSS where
 * one is not what this node has acknowledged: the node must not vote.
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

/** {@link Storage} in files and databases, one database a segment. */
export class LevelStorage implements StreamStorage, GroupFolder, GroupRestoring {
  private readonly directory: StorageOptions['directory'];
  private readonly settings: GroupSettings;
  private readonly isDiskOk: () => boolean;
  private readonly hasSpaceFor: (bytes: number) => boolean;
  private readonly onFailure: ((error: unknown) => void) | undefined;
  private readonly stores = new Map<GroupId, GroupStore>();
  /** Groups that are being removed: they take no more writes. */
  private readonly going = new Set<GroupId>();
  private readonly notes: ReplicaNotes;
  private readonly writer: Writer;
  private readonly opening = new Semaphore(LIMITS.groupsOpenedAtOnce);
  private readonly healing: Healing;
  private readonly scrubber: Scrubber;
  /** Groups that are being made or removed. */
  private readonly changes = new Set<Promise<unknown>>();
  /** The first failed write. LevelDB's handle may lie after it, so nothing is ever written again. */
  private failure: FlotillaError | undefined;
  private closed = false;

  /** @internal Use {@link openStorage}. */
  constructor({
    directory,
    clock,
    machines,
    disk = nodeDisk,
    segmentBytes = defaultSegmentBytes(),
    isDiskOk = () => true,
    hasSpaceFor = () => true,
    spareBytes = () => Number.POSITIVE_INFINITY,
    observer = UNOBSERVED,
    onFailure,
  }: StorageOptions) {
    const fail = (error: unknown): void => this.fail(error);
    this.directory = directory;
    this.isDiskOk = isDiskOk;
    this.hasSpaceFor = hasSpaceFor;
    this.onFailure = onFailure;
    this.notes = new ReplicaNotes(disk, directory.groupsPath);
    this.healing = { source: undefined, observer, disk: { hasSpaceFor } };
    this.settings = {
      disk,
      clock,
      segmentBytes,
      machines,
      tombstones: new Tombstones(disk, directory.groupsPath),
      openDatabases: new OpenDatabaseCache(clock, fail, segmentBytes),
      tableReaders: new OpenDatabaseCache(clock, fail, segmentBytes, LIMITS.tableReaders),
      indexFiles: {
        disk,
        segmentBytes,
        openFiles: new OpenFiles(disk),
        hasSpaceFor: (bytes) => isDiskOk() && bytes <= spareBytes(),
        mergeInThread: disk.isOfHost === true ? mergeInThread : undefined,
      },
      healing: this.healing,
      onFailure: fail,
    };
    const { stores } = this;
    const { writeBuffers } = this.settings.openDatabases;
    const writing = { disk, clock, groupsPath: directory.groupsPath, stores, isDiskOk, onFailure: fail };
    this.writer = new Writer({ ...writing, writeBuffers });
    this.scrubber = new Scrubber({ clock, observer, logs: () => [...this.stores.values()].map(({ log }) => log) });
  }

  /** @internal */
  async openGroups(): Promise<void> {
    const names = await tidyGroupsFolder(this.settings, this.directory.groupsPath);
    this.notes.requireNoneLost(names);
    await this.writer.journal.recover(names, async (journaled) => {
      const opening = groupIdsAmong(names).map((id) => this.opening.run(() => this.open(id, journaled)));
      for (const outcome of await Promise.allSettled(opening)) if (outcome.status === 'rejected') throw outcome.reason;
    });
    await this.notes.complete(names);
  }

  private async open(id: GroupId, journaled: JournaledRecords): Promise<void> {
    const store = await openGroup(this.pathOf(id), id, this.directory.identity, this.settings, journaled);
    this.stores.set(id, store);
    if (this.directory.identity.clusterId !== undefined || store.untouched) return;
    throw new FlotillaError(
      'FOREIGN_NODE',
      `${this.pathOf(id)} holds records and ${this.directory.path} belongs to no cluster: its identity file ` +
        'was replaced; put the right one back',
    );
  }

  /** Begins to fetch what is damaged from `source`, and to verify all that is sealed in the background. */
  heal(source: RecordSource): void {
    this.healing.source = source;
    this.scrubber.start();
  }

  /** Ascending. */
  groups(): GroupId[] {
    return [...this.stores.keys()].sort((a, b) => a - b);
  }

  /** Bytes of records that were written so far. */
  get bytesWritten(): number {
    return this.writer.bytesWritten;
  }

  /** Nothing is being written, or waits for it. */
  get isIdle(): boolean {
    return this.writer.isIdle;
  }

  group(id: GroupId): StreamLog {
    return this.storeOf(id);
  }

  /** See `GroupFolder`. What an interrupted formation left, and was never written to, is replaced. */
  createGroup(created: NewGroup): Promise<StreamLog> {
    return this.untilDone(this.opening.run(() => this.create(created)));
  }

  private async create(created: NewGroup): Promise<StreamLog> {
    if (this.failure !== undefined) throw this.failure;
    if (this.closed) throw closedStorage();
    if (!this.hasSpaceFor(LIMITS.newGroupFreeBytes))
      throw new FlotillaError('DISK_NEARLY_FULL', "this node's disk has no space for another replica");
    const path = this.pathOf(created.group);
    const present = this.stores.get(created.group);
    if (present !== undefined) {
      if (this.directory.identity.clusterId !== undefined || !present.untouched) {
        throw new FlotillaError('INVALID_ARGUMENT', `group ${created.group} already exists in ${path}`);
      }
      this.stores.delete(created.group);
      await present.close(false);
      await this.notes.remove(created.group);
      await removeDirectories(this.settings.disk, path);
    }
    // No start before this one can have written to it.
    const { bootCounter } = this.directory.identity;
    await createGroupFiles(path, created, bootCounter, this.settings);
    return await this.adopt(created.group, { bootCounter });
  }

  /** Notes and opens a new replica, once its folder is in its place. */
  private async adopt(id: GroupId, boots: Parameters<typeof openGroup>[2]): Promise<GroupStore> {
    await this.notes.add(id);
    const store = await openGroup(this.pathOf(id), id, boots, this.settings);
    this.stores.set(id, store);
    return store;
  }

  /**
   * See `GroupRestoring`. It is made in a storage of its own, so that a write which fails there does not stop this one,
   * and gets its place here when all is in it.
   */
  async restoreGroup(created: NewGroup): Promise<UnfinishedGroup> {
    const { group } = created;
    const { disk, clock, machines, segmentBytes } = this.settings;
    const path = this.pathOf(group);
    const groupsPath = unfinishedPathOf(path);
    await disk.remove(groupsPath);
    await disk.makeDirectory(groupsPath);
    const { path: nodePath, identity } = this.directory;
    const directory = { path: nodePath, groupsPath, identity };
    const own = await openStorage({ directory, clock, machines, disk, segmentBytes });
    const abandon = async (): Promise<void> => {
      await own.close();
      await removeDirectories(disk, groupsPath);
    };
    await own.create(created).catch((error: unknown) => abandon().then(() => Promise.reject(error)));
    const finish = async (): Promise<void> => {
      const { log } = own.storeOf(group);
      own.group(group).noteCommitted(log.tail.index);
      await own.close();
      await disk.rename(own.pathOf(group), path);
      await disk.syncDirectory(this.directory.groupsPath);
      await disk.remove(groupsPath);
      await this.adopt(group, this.directory.identity);
    };
    return {
      persist: async (write) => {
        if (!this.isDiskOk()) throw new FlotillaError('DISK_NEARLY_FULL', "this node's disk is nearly full");
        await own.persist([{ group, ...write }]);
      },
      finish: async () => {
        if (this.closed) throw closedStorage();
        await this.untilDone(finish());
      },
      abandon,
    };
  }

  /** See `GroupFolder`. */
  async retireGroup(id: GroupId): Promise<void> {
    await this.lastWriteTo(id);
    const written = this.settings.tombstones.write(id, this.storeOf(id).tombstone);
    await this.untilDone(written.then(() => this.remove(id)));
  }

  retiredGroups(): GroupId[] {
    return this.settings.tombstones.groups();
  }

  /** See `GroupFolder`. Readers of it are told that the storage is closed. */
  async removeGroup(id: GroupId): Promise<void> {
    if (this.stores.has(id)) {
      await this.lastWriteTo(id);
      await this.untilDone(this.remove(id));
    }
    await this.untilDone(this.settings.tombstones.remove(id));
  }

  /** Calls are carried out in order: behind this one, none is left that writes to the group. */
  private lastWriteTo(id: GroupId): Promise<void> {
    // An earlier attempt to remove it may have failed.
    this.going.delete(id);
    const written = this.persist([{ group: id, records: [] }]);
    if (this.stores.has(id)) this.going.add(id);
    return written;
  }

  /** The storage is not closed before it has ended. */
  private async untilDone<Result>(change: Promise<Result>): Promise<Result> {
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
    this.going.delete(id);
    await store.close(false);
    await this.notes.remove(id);
    await removeDirectories(this.settings.disk, this.pathOf(id));
  }

  persist(requests: readonly PersistRequest[]): Promise<void> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    if (this.closed) return Promise.reject(closedStorage());
    const unknown = requests.find(({ group }) => !this.stores.has(group) || this.going.has(group));
    if (unknown !== undefined) return Promise.reject(notStored(unknown.group));
    return this.writer.persist(requests);
  }

  /** Finishes what was asked for, then closes everything. */
  async close(): Promise<void> {
    this.closed = true;
    await this.writer.finish();
    const { failure } = this;
    await this.abandon();
    if (this.failure !== undefined && this.failure !== failure) throw this.failure;
  }

  /** @internal Closes without waiting for writes. */
  async abandon(): Promise<void> {
    const scrubbed = this.scrubber.stop();
    await Promise.allSettled(this.changes);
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
