import type { ActorId, GroupId } from '../../src/base/index.ts';
import { type CatalogueEntry, type ClusterState, isHeldBy, streamOf } from '../../src/state-machines/cluster/index.ts';
import type { StreamGroup } from '../../src/stream/index.ts';
import { GROUP, type TestCluster, type TestNode } from '../support/fakes/test-cluster.ts';

export const REPLICAS = 3;

/** Invariants that a cluster's streams must always satisfy. Each check throws an error that names its invariant. */
export class StreamInvariants {
  private readonly cluster: TestCluster;
  /** The counter of each stream's last acknowledged event. */
  private readonly acknowledged = new Map<GroupId, number>();
  /** The leader of each Raft group and term. */
  private readonly leaders = new Map<string, ActorId>();
  /** The latest configuration that any node has committed. */
  private readonly committed = new Map<GroupId, { readonly index: number; readonly voters: readonly ActorId[] }>();
  /** Each node's replicas at the last check, and the deleted streams whose replicas it has removed. */
  private readonly disks = new Map<ActorId, { stored: readonly GroupId[]; readonly deleted: Set<GroupId> }>();
  private readonly checked = new WeakSet<ClusterState>();

  constructor(cluster: TestCluster) {
    this.cluster = cluster;
  }

  noteAcknowledged(group: GroupId, counter: number): void {
    this.acknowledged.set(group, Math.max(counter, this.acknowledged.get(group) ?? 0));
  }

  check(): void {
    for (const node of this.cluster.nodes.values()) {
      if (node.fatal.length > 0) throw new Error(`node ${node.actor} has stopped`, { cause: node.fatal[0] });
      this.checkNames(node.cluster.state);
      for (const { group } of node.streams.all) if (group.role === 'leader' && group.id !== GROUP) this.checkLed(group);
    }
    for (const node of this.cluster.nodes.values()) this.checkDisk(node);
  }

  /** Describes the first difference between the nodes and `state`, or returns undefined if there is none. */
  disagreementWith(state: ClusterState): string | undefined {
    for (const { actor } of state.members) {
      const node = this.cluster.nodes.get(actor);
      if (node === undefined) continue;
      const held = state.streams.filter((entry) => isHeldBy(entry, actor));
      const wanted = [0, ...held.map(({ group }) => group)].join();
      const stored = node.storage.groups().sort((a, b) => a - b);
      if (stored.join() !== wanted) return `node ${actor} has the groups ${stored}, not ${wanted}`;
      const buried = node.storage.retiredGroups().find((group) => streamOf(state, group) === undefined);
      if (buried !== undefined) return `node ${actor} has a tombstone of the deleted group ${buried}`;
      for (const entry of held) {
        const flaw = this.flawOf(node, entry);
        if (flaw !== undefined) return `group ${entry.group} of node ${actor} ${flaw}`;
      }
    }
    return undefined;
  }

  private flawOf({ streams }: TestNode, { group, placement }: CatalogueEntry): string | undefined {
    if (placement === undefined) return undefined;
    const stream = streams.get(group);
    if (stream === undefined) return 'is not running';
    const { leader, membership } = stream.group;
    const parts = [membership.voters, membership.outgoing, membership.learners].join(';');
    if (parts !== `${placement.replicas};;`) return `has the members ${parts}, not ${placement.replicas}`;
    if (leader !== placement.leader) return `is led by ${leader}, not by ${placement.leader}`;
    return stream.state.nextCounter > (this.acknowledged.get(group) ?? 0) ? undefined : 'lacks an acknowledged event';
  }

  private checkNames(state: ClusterState): void {
    if (this.checked.has(state)) return;
    this.checked.add(state);
    const names = state.streams.map(({ name }) => name);
    if (new Set(names).size < names.length) throw new Error(`a name has two streams: ${names}`);
  }

  private checkLed({ id, self, term, members, commitIndex }: StreamGroup): void {
    const key = `group ${id}, term ${term}`;
    if ((this.leaders.get(key) ?? self) !== self) throw new Error(`a stream has two leaders: ${key}`);
    this.leaders.set(key, self);
    const { voters } = members.committed;
    if (voters.length < REPLICAS) throw new Error(`a stream has too few voters: ${voters} in group ${id}`);
    if (commitIndex > (this.committed.get(id)?.index ?? -1)) this.committed.set(id, { index: commitIndex, voters });
  }

  private checkDisk({ actor, storage, cluster }: TestNode): void {
    const disk = this.disks.get(actor) ?? { stored: [], deleted: new Set<GroupId>() };
    this.disks.set(actor, disk);
    const back = storage.created.splice(0).find((group) => disk.deleted.has(group));
    if (back !== undefined) throw new Error(`a deleted stream has reappeared: node ${actor}, group ${back}`);
    const stored = new Set(storage.groups());
    for (const group of disk.stored.filter((each) => !stored.has(each))) {
      const { state } = cluster;
      if (group < state.nextGroup && streamOf(state, group) === undefined) disk.deleted.add(group);
      else if (this.committed.get(group)?.voters.includes(actor))
        throw new Error(`a voter has removed its replica: node ${actor}, group ${group}`);
    }
    disk.stored = [...stored];
  }
}
