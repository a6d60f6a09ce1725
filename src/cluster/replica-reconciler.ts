import { FlotillaError, type GroupId, type Seat, sameSeat } from '../base/index.js';
import { type CatalogueEntry, type ClusterState, isHeldBy, streamOf } from '../machine/cluster/index.js';
import { STREAM_KIND } from '../machine/stream/index.js';
import type { GroupFolder } from '../raft-group/index.js';
import type { Membership } from '../wire/index.js';
import type { Cluster } from './cluster.js';
import { CLUSTER_GROUP } from './cluster.js';
import { ReconcilingLoop, type ReconcilingLoopOptions, type StepOutcome } from './reconciling-loop.js';

/** A group that has no members yet: it learns them from the log. */
export const NO_MEMBERS: Membership = { voters: [], outgoing: [], learners: [], members: [] };

export interface ReplicaReconcilerOptions extends ReconcilingLoopOptions {
  readonly cluster: Pick<Cluster, 'state'> & { readonly group: Pick<Cluster['group'], 'confirmReadIndex'> };
  readonly self: Seat;
  readonly storage: GroupFolder;
  /** The group is stored: takes part in it, unless it does so already. */
  readonly begin: (group: GroupId) => void;
  /** Takes part in it no more: it is about to go from the disk. */
  readonly end: (group: GroupId) => void;
  /** Whether this node still hears of a leader of the stream, or leads it. */
  readonly takesPart: (group: GroupId) => boolean;
  /** Whether the committed configuration of a stream names this node no more, as one that has it says. */
  readonly isLetGo: (stream: CatalogueEntry) => Promise<boolean>;
  readonly onFatal: (error: unknown) => void;
}

/**
 * Makes the replicas that the catalogue gives this node, and removes those of streams that were deleted or have moved
 * away, also while it was not there. Each step can be repeated after a crash: a group is on the disk whole, or not at
 * all.
 */
export class ReplicaReconciler extends ReconcilingLoop {
  private readonly options: ReplicaReconcilerOptions;
  /** Ended, and still stored. None may begin again: its log tells only what it held when it was opened. */
  private readonly retiring = new Set<GroupId>();

  constructor(options: ReplicaReconcilerOptions) {
    super(options);
    this.options = options;
  }

  protected override async step(): Promise<StepOutcome> {
    const { cluster, storage, isLetGo, begin, onFatal } = this.options;
    try {
      const kept = [...storage.groups(), ...storage.retiredGroups(), ...(storage.quarantine?.notes.keys() ?? [])];
      for (const group of leftOver(cluster.state, kept)) await this.remove(group);
      for (const { group } of this.stored) if (!this.retiring.has(group)) begin(group);
      for (const group of this.unwanted) this.options.end(group);
      for (const group of this.retiring) await this.retire(group);
      if (this.missing.length + this.abandoned.length === 0) return this.movedAway.length === 0 ? 'nothing' : 'later';
      // This node may lag behind: a stream that was deleted must not begin anew.
      await cluster.group.confirmReadIndex();
      const made = await Promise.allSettled(this.missing.map((entry) => this.make(entry)));
      // Also where a replica could not be made: what goes gives the disk space.
      for (const entry of this.abandoned) if (await isLetGo(entry)) await this.retire(entry.group);
      for (const outcome of made) if (outcome.status === 'rejected') throw outcome.reason;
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

  /** Also those that this node has restored, from the moment on at which they can be used. */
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

  /** Of those that have moved away, the ones that the others may do without by now. */
  private get abandoned(): readonly CatalogueEntry[] {
    return this.movedAway.filter(({ group }) => !this.options.takesPart(group));
  }

  private async make({ group, incarnation, placement }: CatalogueEntry): Promise<void> {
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
    // It may have been quarantined since.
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
 * Groups of streams that there are no more. One that this node has not heard of yet is none of them: its group comes
 * after all that were given out so far.
 */
export function leftOver(state: ClusterState, stored: readonly GroupId[]): GroupId[] {
  return stored.filter(
    (group) => group !== CLUSTER_GROUP && group < state.nextGroup && streamOf(state, group) === undefined,
  );
}

/** Before the first record; whoever comes later than the founders learns the members from the log. */
function membershipFor(self: Seat, placement: CatalogueEntry['placement']): Membership {
  const { founders = [], later = [] } = placement ?? {};
  if (later.includes(self.actor) || !founders.some((seat) => sameSeat(seat, self))) return NO_MEMBERS;
  return { voters: founders.map(({ actor }) => actor), outgoing: [], learners: [], members: founders };
}
