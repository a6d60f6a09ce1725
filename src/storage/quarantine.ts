import { join } from 'node:path';
import { Semaphore } from '../async/index.ts';
import { FlotillaError, type GroupId, type LogIndex, messageOf, present } from '../base/index.ts';
import type { LogRecord } from '../codecs/index.ts';
import type { QuarantineListener, QuarantineNote, ReplicaQuarantine } from '../raft-group/index.ts';
import { type ExpectedFiles, groupIdsAmong } from './directory/index.ts';
import { isDataLoss, systemCodeOf } from './disk/index.ts';
import {
  type AncestorCopies,
  type DeletedAncestors,
  deleteAbandonedStaging,
  deleteAncestorCopies,
  deleteReplicaCopies,
  type ErasedReplica,
  type GroupSettings,
  type GroupStore,
  type JournaledRecords,
  lostEntries,
  moveToQuarantine,
  OutdatedReplica,
  quarantineNoteName,
  quarantineNotePath,
  type ReplicaMarkers,
  readQuarantineNotes,
  type Writer,
} from './log/index.ts';

export interface QuarantinePolicy {
  /** Whether the node may continue without the `corrupt` replicas. If not, the storage fails with DATA_LOSS. */
  allows(corrupt: readonly GroupId[], intact: readonly GroupId[]): boolean;
  /** Returns the Raft groups that every member must have but that are not in `stored`. */
  missing(stored: readonly GroupId[]): readonly GroupId[];
  /** Returns a positive integer that it has never returned before. */
  newReplicaId(): number;
  onQuarantined(group: GroupId, note: QuarantineNote): void;
}

export interface QuarantineOptions {
  readonly policy: QuarantinePolicy | undefined;
  readonly groupsPath: string;
  readonly settings: Pick<GroupSettings, 'disk' | 'clock' | 'tombstones' | 'onFailure'>;
  readonly stores: ReadonlyMap<GroupId, GroupStore>;
  /** Replicas that are being removed and accept no more writes. */
  readonly removing: Set<GroupId>;
  readonly held: ReplicaMarkers;
  readonly expected: ExpectedFiles;
  readonly writer: Writer;
}

/** Removes corrupt replicas from a node's storage, both at startup and at run time. */
export class Quarantine implements ReplicaQuarantine {
  notes = new Map<GroupId, QuarantineNote>();
  private readonly options: QuarantineOptions;
  private readonly changing = new Semaphore(1);
  private readonly listeners: QuarantineListener[] = [];
  private readonly dismissals = new Map<GroupId, Promise<void>>();
  /** The last erasure for which the copies of a former replica were deleted. */
  private readonly cleared = new Map<GroupId, LogIndex>();
  private isClosed = false;

  constructor(options: QuarantineOptions) {
    this.options = options;
  }

  /**
   * Reads the notes and tombstones among `names`, and returns the replicas that are missing or have a corrupt
   * tombstone. Throws DATA_LOSS if the policy does not allow quarantining them.
   */
  async load(names: readonly string[]): Promise<Map<GroupId, FlotillaError>> {
    const { settings, groupsPath, held, expected, policy } = this.options;
    const stored = groupIdsAmong(names);
    this.notes = await readQuarantineNotes(settings.disk, groupsPath, names);
    const corrupt = new Map<GroupId, FlotillaError>();
    await settings.tombstones.load(names, corrupt);
    const required = (policy?.missing(stored) ?? []).map(String);
    for (const { name, group } of lostEntries(names, [...required, ...expected.names])) {
      const lost = `${join(groupsPath, name)} is missing, but this node had a replica there`;
      if (!this.notes.has(group) || stored.includes(group)) corrupt.set(group, new FlotillaError('DATA_LOSS', lost));
      // A crash interrupted the move to quarantine.
      else await (name === String(group) ? held.remove(group) : expected.delete(name));
    }
    this.requireAllowed(corrupt, stored);
    return corrupt;
  }

  /** Quarantines the replicas that failed verification at startup. */
  async moveAll(corrupt: ReadonlyMap<GroupId, FlotillaError>, journaled: JournaledRecords): Promise<void> {
    this.requireAllowed(corrupt, [...this.options.stores.keys()]);
    for (const [group, corruption] of corrupt) await this.move(group, corruption, journaled.get(group) ?? []);
  }

  /**
   * Returns a new replica id if the Raft group is quarantined. Each attempt gets a new one, because an earlier id may
   * have been used.
   */
  replacementId(group: GroupId): number | undefined {
    if (!this.notes.has(group)) return undefined;
    return present(this.options.policy, `group ${group} is quarantined, and only a node may replace it`).newReplicaId();
  }

  listen(listener: QuarantineListener): void {
    this.listeners.push(listener);
  }

  isMarkedCorrupt(group: GroupId): boolean {
    return this.options.stores.get(group)?.corruption !== undefined;
  }

  contain(group: GroupId, error: unknown): boolean {
    const { stores, removing, settings } = this.options;
    const store = stores.get(group);
    if (this.isMarkedCorrupt(group)) return true;
    if (store === undefined || this.isClosed || !isDataLoss(error)) return false;
    if (!this.allows([group], [...stores.keys()])) return false;
    // The writer runs this step, so the journal cannot drop the replica's records before it has been moved.
    store.markCorrupt(error, async (journaled) => {
      await store.close(false).catch((failure: unknown) => (isDataLoss(failure) ? undefined : Promise.reject(failure)));
      await this.move(group, error, journaled);
    });
    for (const listener of this.listeners) listener.stop?.(group);
    if (!removing.has(group)) this.dismissOnce(group, error).catch(settings.onFailure);
    return true;
  }

  async release(group: GroupId): Promise<void> {
    const { settings, groupsPath } = this.options;
    if (this.isClosed || !this.notes.delete(group)) return;
    await this.changing.run(async () => {
      await this.options.expected.delete(quarantineNoteName(group));
      await settings.disk.remove(quarantineNotePath(groupsPath, group));
      await settings.disk.syncDirectory(groupsPath);
    });
  }

  /** See `StoredPurge.deleteCopies`. */
  deleteCopies(replica: ErasedReplica): Promise<string[]> {
    const { settings, groupsPath } = this.options;
    return this.deleting(() => {
      const isVoter = replica.isVoter && !this.notes.has(replica.group) && !this.isMarkedCorrupt(replica.group);
      return deleteReplicaCopies(settings.disk, groupsPath, { ...replica, isVoter });
    });
  }

  /** Like {@link deleteCopies}, for the deleted streams from which a stream was restored. */
  deleteAncestorCopies(ancestors: DeletedAncestors): Promise<AncestorCopies> {
    const { settings, groupsPath, stores } = this.options;
    return this.deleting(() => {
      // An erasure deletes only once, so it does not wait. Its progress does.
      if (!ancestors.mayDelete && [...stores.keys()].some(ancestors.isDeleted))
        throw new FlotillaError('NOT_READY', 'the replica of a deleted stream is being removed');
      return deleteAncestorCopies(settings.disk, groupsPath, ancestors);
    });
  }

  /** Like {@link deleteCopies}, for a replica that has moved to another node. Cheap to repeat. */
  async deleteFormerCopies(replica: Omit<ErasedReplica, 'isVoter'>): Promise<string[]> {
    const { group, through } = replica;
    if (through <= (this.cleared.get(group) ?? 0)) return [];
    if (this.options.stores.has(group)) throw new FlotillaError('NOT_READY', 'its former replica is being deleted');
    // The voters that committed the erasure have every event that this node acknowledged.
    const deleted = await this.deleteCopies({ isVoter: true, ...replica });
    this.cleared.set(group, through);
    return deleted;
  }

  async close(): Promise<void> {
    this.isClosed = true;
    await Promise.allSettled(this.dismissals.values());
    await this.changing.run(async () => undefined);
  }

  /** If a replica is marked corrupt, waits until it has been removed and then rejects with its error. */
  async requireIntact(group: GroupId): Promise<void> {
    const corruption = this.options.stores.get(group)?.corruption;
    if (corruption === undefined) return;
    await this.dismissOnce(group, corruption);
    throw corruption;
  }

  private deleting<Result>(deleteCopies: () => Promise<Result>): Promise<Result> {
    const { settings, groupsPath } = this.options;
    return this.changing.run(async () => {
      if (this.isClosed) throw new FlotillaError('SHUTTING_DOWN', 'the storage is closed');
      try {
        await deleteAbandonedStaging(settings.disk, groupsPath);
        return await deleteCopies();
      } catch (cause) {
        if (systemCodeOf(cause) === undefined || cause instanceof FlotillaError) throw cause;
        // The live log does not depend on these files, so the node can continue.
        throw new FlotillaError('NOT_READY', `failed to delete a quarantined copy: ${messageOf(cause)}`, { cause });
      }
    });
  }

  private dismissOnce(group: GroupId, corruption: FlotillaError): Promise<void> {
    return this.dismissals.getOrInsertComputed(group, () => this.dismiss(group, corruption));
  }

  /** Removes a corrupt replica from the storage, after the writes that are already queued for it. */
  private async dismiss(group: GroupId, corruption: FlotillaError): Promise<void> {
    const { writer, removing } = this.options;
    removing.add(group);
    await writer.persist([{ group, records: [] }]).catch((error: unknown) => {
      if (error !== corruption) throw error;
    });
    await writer.dismiss(group);
    removing.delete(group);
    this.dismissals.delete(group);
    for (const listener of this.listeners) listener.gone(group, corruption);
  }

  private requireAllowed(corrupt: ReadonlyMap<GroupId, FlotillaError>, stored: readonly GroupId[]): void {
    for (const corruption of corrupt.values()) if (corruption instanceof OutdatedReplica) throw corruption;
    const [first] = corrupt.values();
    if (first !== undefined && !this.allows([...corrupt.keys()], stored)) throw first;
  }

  private allows(corrupt: readonly GroupId[], stored: readonly GroupId[]): boolean {
    const intact = stored.filter((group) => !corrupt.includes(group));
    return this.options.policy?.allows(corrupt, intact) === true;
  }

  private move(group: GroupId, corruption: FlotillaError, journaled: readonly LogRecord[]): Promise<void> {
    const { settings, groupsPath, held, expected, policy } = this.options;
    return this.changing.run(async () => {
      const replica = { group, journaled, reason: corruption.message, atMs: Math.floor(settings.clock.utcMs()) };
      const note = await moveToQuarantine(settings.disk, groupsPath, replica);
      this.notes.set(group, note);
      await expected.add(quarantineNoteName(group));
      await settings.tombstones.remove(group);
      await held.remove(group);
      policy?.onQuarantined(group, note);
    });
  }
}
