import { FlotillaError, type GroupId, type NodeInstance, sameInstance } from '../base/index.ts';
import type { Membership } from '../codecs/index.ts';
import type { GroupDirectory } from '../raft-group/index.ts';
import { type CatalogueEntry, type ClusterState, isHeldBy, streamOf } from '../state-machines/cluster/index.ts';
import { STREAM_KIND } from '../state-machines/stream/index.ts';
import type { Cluster } from './cluster.ts';
import { CLUSTER_GROUP } from './cluster.ts';
import { ReconcilingLoop, type ReconcilingLoopOptions, type StepOutcome } from './reconciling-loop.ts';

/** The initial membership of a replica that learns its members from the log. */
export const NO_MEMBERS: Membership = { voters: [], outgoing: [], learners: [], members: [] };

export interface ReplicaReconcilerOptions extends ReconcilingLoopOptions {
  readonly cluster: Pick<Cluster, 'state'> & { readonly group: Pick<Cluster['group'], 'confirmReadIndex'> };
  readonly self: NodeInstance;
  readonly storage: GroupDirectory;
  /** Starts a stored replica, unless it is already running. */
  readonly begin: (group: GroupId) => void;
  /** Stops a replica before it is deleted from disk. */
  readonly end: (group: GroupId) => void;
  /** Whether this node is the stream's leader or still hears from one. */
  readonly isReplicaInUse: (group: GroupId) => boolean;
  /** Whether another replica confirms that the stream's committed configuration no longer lists this node. */
  readonly canDelete: (stream: CatalogueEntry) => Promise<boolean>;
  readonly onFatal: (error: unknown) => void;
}

/**
 * Creates the replicas that the catalogue assigns to this node, and removes those of streams that were deleted or
 * moved, including while the node was offline. Each step is safe to repeat after a crash, because replicas are created
 * and deleted atomically.
 */
export class ReplicaReconciler extends ReconcilingLoop {
  private readonly options: ReplicaReconcilerOptions;
  /** Replicas that are stopped but still on disk. They must not restart, because their recovered state is stale. */
  private readonly retiring = new Set<GroupId>();

  constructor(options: ReplicaReconcilerOptions) {
    super(options);
    this.options = options;
  }

  protected override async step(): Promise<StepOutcome> {
    const { cluster, storage, canDelete, begin, onFatal } = this.options;
    try {
      const kept = [...storage.groups(), ...storage.retiredGroups(), ...(storage.quarantine?.notes.keys() ?? [])];
      for (const group of deletedGroups(cluster.state, kept)) await this.remove(group);
      for (const { group } of this.stored) if (!this.retiring.has(group)) begin(group);
      for (const group of this.unwanted) this.options.end(group);
      for (const group of this.retiring) await this.retire(group);
      if (this.missing.length + this.abandoned.length === 0) return this.movedAway.length === 0 ? 'nothing' : 'later';
      // Catch up first, so that a stale catalogue cannot recreate a deleted stream.
      await cluster.group.confirmReadIndex();
      const created = await Promise.allSettled(this.missing.map((entry) => this.create(entry)));
      // Do this even if creating a replica failed, because it frees disk space.
      for (const entry of this.abandoned) if (await canDelete(entry)) await this.retire(entry.group);
      for (const outcome of created) if (outcome.status === 'rejected') throw outcome.reason;
      return this.movedAway.length === 0 ? 'done' : 'later';
    } catch (error) {
      if (error instanceof FlotillaError) throw error;
      onFatal(error);
      return 'nothing';
    }
  }

  private get missing(): readonly CatalogueEntry[] {
    const { cluster, storage, self } = this.options;
    const stored = new Set(storage.groups());
    return cluster.state.streams.filter(
      (entry) => !stored.has(entry.group) && isHeldBy(entry, self.actor) && entry.restoredBy === undefined,
    );
  }

  /** Quarantined replicas that need no replacement, because their streams have moved away. */
  private get unwanted(): readonly GroupId[] {
    const { cluster, storage, self } = this.options;
    return [...(storage.quarantine?.notes.keys() ?? [])].filter((group) => {
      const entry = streamOf(cluster.state, group);
      return entry !== undefined && !isHeldBy(entry, self.actor) && !storage.groups().includes(group);
    });
  }

  /** The streams with a replica on this node, including restored ones once their restore has finished. */
  private get stored(): readonly CatalogueEntry[] {
    const { cluster, storage } = this.options;
    const stored = new Set(storage.groups());
    return cluster.state.streams.filter(({ group, restoredBy }) => stored.has(group) && restoredBy === undefined);
  }

  private get movedAway(): readonly CatalogueEntry[] {
    const { cluster, storage, self } = this.options;
    const stored = new Set(storage.groups());
    return cluster.state.streams.filter((entry) => stored.has(entry.group) && !isHeldBy(entry, self.actor));
  }

  /** The moved replicas that no longer participate in their Raft group, and may be ready for deletion. */
  private get abandoned(): readonly CatalogueEntry[] {
    return this.movedAway.filter(({ group }) => !this.options.isReplicaInUse(group));
  }

  private async create({ group, incarnation, placement }: CatalogueEntry): Promise<void> {
    const { storage, self, begin, end } = this.options;
    await storage.createGroup({
      group,
      incarnation,
      machine: STREAM_KIND.name,
      membership: storage.quarantine?.notes.has(group) ? NO_MEMBERS : membershipFor(self, placement),
    });
    // A quarantined replica stays registered, though stopped, until its replacement exists.
    end(group);
    begin(group);
  }

  private async retire(group: GroupId): Promise<void> {
    const { storage, end } = this.options;
    this.retiring.add(group);
    end(group);
    // The replica may have been quarantined in the meantime.
    if (storage.groups().includes(group)) await storage.retireGroup(group);
    this.retiring.delete(group);
  }

  private async remove(group: GroupId): Promise<void> {
    const { storage, end } = this.options;
    end(group);
    await storage.removeGroup(group);
    this.retiring.delete(group);
  }
}

/**
 * Returns the Raft groups of deleted streams. Groups that this node's catalogue does not know yet are excluded, because
 * their ids are at least `nextGroup`.
 */
export function deletedGroups(state: ClusterState, stored: readonly GroupId[]): GroupId[] {
  return stored.filter(
    (group) => group !== CLUSTER_GROUP && group < state.nextGroup && streamOf(state, group) === undefined,
  );
}

/** Returns the initial membership of a new replica. Replicas other than the founders learn it from the log. */
function membershipFor(self: NodeInstance, placement: CatalogueEntry['placement']): Membership {
  const { founders = [], later = [] } = placement ?? {};
  if (later.includes(self.actor) || !founders.some((node) => sameInstance(node, self))) return NO_MEMBERS;
  return { voters: founders.map(({ actor }) => actor), outgoing: [], learners: [], members: founders };
}
