import {
  type ActorId,
  type GroupId,
  type LogIndex,
  type NodeInstance,
  sameInstance,
  type Term,
  term,
} from '../base/index.ts';
import type { LogRecord } from '../codecs/index.ts';
import {
  type Configuration,
  isFromLeaderOrCandidate,
  type Message,
  type RaftCore,
  type ReplicaInstance,
  type ReplicaNotice,
  replicaInstance,
} from '../raft/index.ts';
import type { PeerTransport, RecoveredGroup } from './ports.ts';

/** Represents an original replica, which has no id, in `ReplicaNotice.rejected`. */
const ORIGINAL = 0;

export interface ReplicaIdsOptions {
  readonly group: GroupId;
  readonly own: number | undefined;
  readonly core: Pick<RaftCore, 'configuration' | 'configurations' | 'role' | 'term'>;
  readonly transport: PeerTransport;
  /** Called when this leader learns of a replica that is waiting to be admitted. */
  readonly onWaiting: () => void;
}

/**
 * Prevents a replacement replica from being mistaken for its predecessor, whose votes and records it has lost. It adds
 * replica ids to a Raft group's messages and checks them on receipt. ADR 23 has the safety argument.
 */
export class ReplicaIds implements PeerTransport {
  private readonly options: ReplicaIdsOptions;
  /** Replacements that rejected this leader's messages, and the term in which they did. */
  private readonly replacements = new Map<ActorId, { readonly entry: ReplicaInstance; readonly term: Term }>();
  private readonly unlisted = new Set<ActorId>();
  private wasAdmitted: boolean;

  constructor(options: ReplicaIdsOptions) {
    this.options = options;
    this.wasAdmitted = options.own === undefined;
  }

  /** The id of this node's replica. Undefined for an original replica. */
  get own(): number | undefined {
    return this.options.own;
  }

  /** Whether this replica is an original, or a configuration up to the committed `index` lists it. */
  isAdmittedAt(index: LogIndex): boolean {
    this.wasAdmitted ||= this.options.core.configurations.all.some(
      (each) => each.index <= index && lists(each.configuration, this.own),
    );
    return this.wasAdmitted;
  }

  /**
   * The replica in the latest configuration that lists this actor. Earlier configurations matter because a leader keeps
   * replicating to a removed member until the removal commits.
   */
  configuredNode(actor: ActorId): ReplicaInstance | undefined {
    const { all } = this.options.core.configurations;
    for (let at = all.length - 1; at >= 0; at--) {
      for (const member of all[at]?.configuration.members ?? []) if (member.actor === actor) return member;
    }
    return undefined;
  }

  /**
   * Returns the replica that a node has now, as far as this leader knows. If that knowledge is outdated, the node
   * rejects messages that are addressed to this replica.
   */
  currentOn(node: NodeInstance): ReplicaInstance {
    const replacement = this.replacements.get(node.actor);
    const entry = replacement?.term === this.options.core.term ? replacement.entry : this.configuredNode(node.actor);
    return replicaInstance(node, entry !== undefined && sameInstance(entry, node) ? entry.replica : undefined);
  }

  /** The members of the configuration whose replica has been replaced. */
  get replaced(): ReplicaInstance[] {
    const { members = [] } = this.options.core.configuration;
    return members.filter((entry) => this.currentOn(entry).replica !== entry.replica);
  }

  /** Returns and forgets the actors that announced a replacement while the configuration did not list them. */
  takeUnlisted(): ActorId[] {
    const actors = [...this.unlisted];
    this.unlisted.clear();
    return actors;
  }

  /** Notifies a peer that this node's previous replica is gone. */
  announce(to: ActorId): void {
    this.notify(to, undefined);
  }

  send(to: ActorId, group: GroupId, message: Message, records: readonly LogRecord[]): boolean {
    const { own: fromReplica, transport } = this.options;
    const toReplica = this.configuredNode(to)?.replica;
    const hasIds = fromReplica !== undefined || toReplica !== undefined;
    return transport.send(to, group, hasIds ? { ...message, fromReplica, toReplica } : message, records);
  }

  /** Whether to pass a message to the core. A leader or candidate that addresses another replica is notified. */
  accepts(from: ActorId, message: Message): boolean {
    if (isFromLeaderOrCandidate(message)) {
      if (message.toReplica === this.own) return true;
      this.notify(from, message.toReplica ?? ORIGINAL);
      return false;
    }
    const entry = this.configuredNode(from);
    const isExpected = entry === undefined || entry.replica === message.fromReplica;
    if (message.type !== 'replica-notice') return isExpected;
    if (this.options.core.role === 'leader') this.recordReplacement(from, message);
    return !isExpected;
  }

  private recordReplacement(from: ActorId, { rejected, fromReplica }: ReplicaNotice & Message): void {
    const { core, onWaiting } = this.options;
    const entry = core.configuration.members?.find(({ actor }) => actor === from);
    if (entry === undefined) {
      if (rejected !== undefined) return;
      this.unlisted.add(from);
    } else {
      // A delayed notice names an older replica id as rejected. Ignore it, so that it cannot displace a later
      // replacement.
      if (rejected !== (entry.replica ?? ORIGINAL) || this.currentOn(entry).replica === fromReplica) return;
      this.replacements.set(from, { entry: replicaInstance(entry, fromReplica), term: core.term });
    }
    onWaiting();
  }

  private notify(to: ActorId, rejected: number | undefined): void {
    this.send(to, this.options.group, { type: 'replica-notice', term: term(0), rejected }, []);
  }
}

/** Like {@link ReplicaIds.isAdmittedAt}, for a log that was just opened. */
export function isAdmitted({ replica, memberships, commitIndex }: RecoveredGroup): boolean {
  if (replica === undefined) return true;
  return memberships.some(({ index, membership }) => index <= commitIndex && lists(membership, replica));
}

function lists({ members = [] }: Configuration, replica: number | undefined): boolean {
  return members.some((entry) => entry.replica === replica);
}
