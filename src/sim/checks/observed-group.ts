import type { ActorId, GroupId, Term } from '../../base/index.ts';
import { isJoint, leaderOf, membersOf } from '../../raft/index.ts';
import type { Stream } from '../../stream/index.ts';
import type { CommittedHistory, Invariant } from '../invariants/index.ts';
import type { Packet } from '../runtime/process.ts';
import type { SimulationStats } from '../stats.ts';
import { type KnownRecords, ObservedReplica, type RunningGroup } from './observed-replica.ts';

export interface ObservedGroupOptions {
  readonly id: GroupId;
  readonly history: CommittedHistory;
  readonly invariants: readonly Invariant[];
  readonly stats: SimulationStats;
}

/** Observes one Raft group's replicas and committed history, and checks its invariants. */
export class ObservedGroup {
  readonly history: CommittedHistory;
  private readonly replicas = new Map<ActorId, ObservedReplica>();
  private readonly known: KnownRecords = new Map();
  private readonly leaders = new Set<Term>();
  private readonly options: ObservedGroupOptions;

  constructor(options: ObservedGroupOptions) {
    this.options = options;
    this.history = options.history;
  }

  /** Returns a node's observed replica, which persists across process restarts. */
  replicaOf(actor: ActorId): ObservedReplica {
    return this.replicas.getOrInsertComputed(actor, () => new ObservedReplica(this.options.id, actor, this.known));
  }

  /** Called when a process has recovered its replica from disk. */
  started(actor: ActorId, group: RunningGroup, stream?: Stream): void {
    const replica = this.replicaOf(actor);
    replica.group = group;
    replica.stream = stream;
    replica.configurationBefore = group.membership;
    for (const invariant of this.options.invariants) invariant.started?.(replica);
    replica.changedFrom = Number.POSITIVE_INFINITY;
  }

  sent(packet: Packet, localMs: number): void {
    const { message, from } = packet;
    const { stats } = this.options;
    if (message.type === 'append-result' && message.passive === true) stats.passiveAcknowledgements++;
    if (message.type === 'heartbeat' && this.replicaOf(from).group?.isQuiesced === true) stats.quiescedReads++;
    for (const invariant of this.options.invariants) invariant.sent?.(packet, this.replicaOf(packet.from), localMs);
  }

  received(packet: Packet, localMs: number): void {
    const { message, from, to } = packet;
    // The receiver ignores a leader's message that is addressed to its previous replica.
    if (leaderOf(from, message) !== undefined && message.toReplica !== this.replicaOf(to).replicaId) return;
    for (const invariant of this.options.invariants) invariant.received?.(packet, this.replicaOf(packet.to), localMs);
  }

  /** The leader, if it has committed a record of its own term. */
  get leader(): ObservedReplica | undefined {
    return [...this.replicas.values()].find((replica) => replica.isEstablishedLeader);
  }

  /**
   * Whether all members have the same fully committed log and no membership change is in progress. Members for which
   * `isGone` returns true have lost their log and are ignored.
   */
  areLogsEqual(isGone: (actor: ActorId) => boolean): boolean {
    const leader = this.leader?.group;
    if (leader === undefined || isJoint(leader.membership)) return false;
    const { index, checksum } = leader.tail;
    return membersOf(leader.membership).every((actor) => {
      const copy = this.replicaOf(actor).group;
      return isGone(actor) || (copy?.tail.checksum === checksum && copy.commitIndex === index);
    });
  }

  /** Checks the invariants after a node's step. Returns true if the node has just become the leader of a new term. */
  stepped(actor: ActorId): boolean {
    const replica = this.replicaOf(actor);
    const { group } = replica;
    if (group === undefined) return false;
    const { stats, invariants } = this.options;
    for (const invariant of invariants) invariant.stepped?.(replica, this.replicas);
    stats.truncations += replica.truncations;
    stats.snapshots += replica.snapshots;
    stats.logCopies += replica.copies;
    if (group.isQuiesced && !replica.isQuiesced) stats.quiesced++;
    if (group.begin.index > replica.beginIndex) stats.cuts++;
    replica.truncations = 0;
    replica.snapshots = 0;
    replica.copies = 0;
    replica.isQuiesced = group.isQuiesced;
    replica.beginIndex = group.begin.index;
    replica.changedFrom = Number.POSITIVE_INFINITY;
    replica.configurationBefore = group.membership;
    if (group.role !== 'leader' || this.leaders.has(group.term)) return false;
    this.leaders.add(group.term);
    stats.elections++;
    return true;
  }
}
