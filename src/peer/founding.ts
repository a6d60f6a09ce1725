import { createHash } from 'node:crypto';
import type { ActorId, Member, Voucher } from '../base/index.ts';
import type { Membership, VersionRange } from '../codecs/index.ts';
import { actorInUseMessage, type KeyPins } from '../state-machines/cluster/index.ts';
import { foreign, requireCommonVersion } from './hello.ts';

/** A node's report about itself and its peers during cluster formation. */
export interface Introduction {
  readonly self: Member;
  /** Empty if the node is not in a cluster yet. */
  readonly clusterId: string;
  readonly clusterMembers: readonly Member[];
  readonly peerAddresses: readonly string[];
  /** The nodes that the reporting node would form a cluster with, including itself. */
  readonly known: readonly Member[];
  /**
   * The set of founders that the reporting node has durably promised to form a cluster with. Empty if it has made no
   * promise yet.
   */
  readonly promised: readonly Member[];
  /** Addresses that an operator has marked as optional on the reporting node. */
  readonly without: readonly string[];
  readonly versions: VersionRange;
  readonly migratedKeys?: KeyPins;
}

/** A known address that did not respond. */
export interface UnreachableAddress {
  readonly address: string;
  /** A human-readable explanation. */
  readonly reason: string;
}

/** The cluster that this node has formed or joined. */
export interface Founded {
  readonly clusterId: string;
  /** The initial membership. All founders are voters. A node that joins later learns the voters from the log. */
  readonly membership: Membership;
  /** The members to use until the log provides them. */
  readonly members: readonly Member[];
  /** Signed statements with which a joining node proves its membership to members whose logs are behind. */
  readonly vouchers: readonly Voucher[];
  /** The pinned member keys, if the node joins a cluster that was migrated from release 0.1.0a. */
  readonly migratedKeys?: KeyPins;
}

/** The member that a joining node wants to replace. */
export interface Predecessor {
  readonly clusterId: string;
  readonly instance: string;
}

/** The results of one round of introductions. */
export interface Round {
  readonly self: Member;
  /** The protocol versions that this node supports. */
  readonly versions: VersionRange;
  /** The set of founders that this node has durably promised to form a cluster with, if any. */
  readonly promised: readonly Member[] | undefined;
  /** This node's former identity, which it wants to replace after its data was corrupted. */
  readonly predecessor?: Predecessor | undefined;
  /** The set that this node reported as `known` throughout the round. */
  readonly reported: readonly Member[];
  /** The other nodes that responded, without duplicates. */
  readonly nodes: readonly Introduction[];
  readonly silent: readonly UnreachableAddress[];
  /** Addresses that an operator has marked as optional on this node. */
  readonly without: readonly string[];
}

export type Step =
  | { readonly kind: 'found'; readonly founded: Founded }
  /** Request to join, trying `member` first and then `members`. `warnings` lists reasons why it may be rejected. */
  | {
      readonly kind: 'join';
      readonly member: Member;
      readonly members: readonly Member[];
      readonly warnings: readonly string[];
    }
  | { readonly kind: 'promise'; readonly founders: readonly Member[] }
  | { readonly kind: 'wait'; readonly reasons: readonly string[] };

/**
 * Decides what to do after a round. Throws FOREIGN_NODE if this node cannot join a cluster in its current state, and
 * UPGRADE_NEEDED if it has no protocol version in common with another node.
 */
export function nextStep(round: Round): Step {
  const { self, promised, nodes } = round;
  for (const { self: other, versions } of nodes) requireCommonVersion(other.address, versions, round.versions);
  requireUniqueActors(self, nodes);
  const own = ownCluster(round);
  if (own !== undefined) return own;
  if (round.predecessor !== undefined) {
    // A resyncing node already has a cluster, and must never form another.
    const missing = `no member of cluster ${round.predecessor.clusterId} has answered yet`;
    return waitBecause([missing, ...round.silent.map(({ reason }) => reason)]);
  }
  if (promised === undefined) return stepToPromise(round);
  const missing = promised
    .filter(({ instance }) => instance !== self.instance)
    .flatMap((member) => whyNotPromised(member, nodes, promised));
  if (missing.length === 0) return { kind: 'found', founded: foundedBy(promised) };
  return waitBecause([...missing, ...awaited(round).map(({ reason }) => reason)]);
}

function waitBecause(reasons: readonly string[]): Step {
  return { kind: 'wait', reasons };
}

/** Derives the cluster from its founders. It is deterministic, so each founder computes it independently. */
export function foundedBy(founders: readonly Member[]): Founded {
  const members = inOrder(founders);
  const names = members.map(({ actor, instance }) => `${actor}:${instance}`).join('\n');
  const clusterId = createHash('sha256').update(names).digest('hex').slice(0, 32);
  const voters = members.map(({ actor }) => actor);
  return { clusterId, membership: { voters, outgoing: [], learners: [], members }, members, vouchers: [] };
}

/** Returns the founders that this node has discovered so far, including itself. */
export function foundersOf({ self, nodes }: Round): Member[] {
  return inOrder([self, ...nodes.map((node) => node.self)]);
}

/** Returns the unreachable addresses that are not marked as optional. */
function awaited({ without, nodes, silent }: Round): UnreachableAddress[] {
  const given = new Set([...without, ...nodes.flatMap((node) => node.without)]);
  return silent.filter(({ address }) => !given.has(address));
}

/**
 * Returns why a cluster must not form without these unreachable nodes, or undefined if it may. The reachable nodes must
 * outnumber them. Otherwise both sides of a partition could form a cluster.
 */
export function whyCannotForm(round: Round, without: readonly string[]): string | undefined {
  const founders = foundersOf(round);
  if (without.length === 0 || founders.length > without.length) return undefined;
  return (
    `actors ${actorsOf(founders)} do not outnumber the ${without.length} unreachable nodes, which could form ` +
    'a separate cluster. Start one of those or, if they are permanently lost, stop all nodes and restart them ' +
    'with --peer-addr lists that omit them'
  );
}

/**
 * A promise is permanent, so two nodes that promise different sets would be stuck forever. A node therefore promises a
 * set only after reporting it for a full round in which every other node of the set reported the same. If two nodes are
 * in each other's sets but the sets differ, the one that started reporting later sees the mismatch.
 */
function stepToPromise(round: Round): Step {
  const { self, reported, nodes } = round;
  const founders = foundersOf(round);
  const promises = nodes.filter((node) => node.promised.length > 0);
  for (const node of promises) requireNotReplaced(self, node);
  const without = promises.filter((node) => !includes(node.promised, self));
  if (without.length > 0)
    return waitBecause(without.map((node) => `${nameOf(node.self)} is forming a cluster without this node`));
  const [first] = promises;
  if (first !== undefined) {
    // A node that has promised has already verified that the set is complete, and will never promise another set.
    if (promises.every((node) => sameNodes(node.promised, first.promised)))
      return { kind: 'promise', founders: first.promised };
    return waitBecause(promises.flatMap((node) => whyNotPromised(node.self, nodes, first.promised)));
  }
  const silent = awaited(round);
  const unreached = round.silent.map(({ address }) => address);
  const refusal = whyCannotForm(round, unreached);
  if (silent.length > 0) {
    const options = silent.map(({ address }) => `--without ${address}`).join(' ');
    const remedy = refusal ?? `to stop waiting, run: flotilla cluster form ${options}`;
    return waitBecause([...silent.map(({ reason }) => reason), remedy]);
  }
  if (refusal !== undefined) return waitBecause([refusal]);
  const differing = nodes.filter((node) => !sameNodes(node.known, founders));
  if (differing.length === 0 && sameNodes(reported, founders)) return { kind: 'promise', founders };
  return waitBecause([
    `the founding members ${actorsOf(founders)} are still comparing their peer lists`,
    ...differing.map((node) => `${nameOf(node.self)} has discovered ${actorsOf(node.known)}`),
  ]);
}

function requireUniqueActors(self: Member, nodes: readonly Introduction[]): void {
  const byActor = new Map<ActorId, Member>([[self.actor, self]]);
  for (const { self: member } of nodes) {
    const other = byActor.get(member.actor);
    if (other !== undefined && other.instance !== member.instance)
      throw foreign(
        `actor id ${member.actor} is taken: ${other.address} and ${member.address} both use ` +
          'it; give each node a unique --actor-id',
      );
    byActor.set(member.actor, member);
  }
}

/**
 * Throws if the founders have promised a set that contains an earlier, lost data directory of this actor, because their
 * cluster can never form.
 */
function requireNotReplaced(self: Member, node: Introduction): void {
  const entry = node.promised.find(({ actor }) => actor === self.actor);
  if (entry === undefined || entry.instance === self.instance) return;
  throw foreign(
    `${node.self.address} has agreed to form a cluster with actor ${self.actor} on another data directory: ` +
      `start this node on that directory; if it is lost, stop the actors ${actorsOf(node.promised)}, remove their ` +
      'data directories, which hold no events yet, and start again',
  );
}

/** If a peer is already in a cluster, returns the step to adopt it as a founder or to join it. */
function ownCluster({ self, promised, predecessor, nodes }: Round): Step | undefined {
  const clusters = nodes.filter(({ clusterId }) => clusterId !== '');
  const [first] = clusters;
  if (first === undefined) return undefined;
  const other = clusters.find(({ clusterId }) => clusterId !== first.clusterId);
  if (other !== undefined) {
    throw foreign(
      `${first.self.address} and ${other.self.address} belong to different clusters (${first.clusterId} ` +
        `and ${other.clusterId}): specify peers of one cluster only`,
    );
  }
  if (predecessor !== undefined && predecessor.clusterId !== first.clusterId) {
    throw foreign(
      `${first.self.address} belongs to cluster ${first.clusterId}, but this node's corrupt data belongs to ` +
        `cluster ${predecessor.clusterId}: specify peers of that cluster`,
    );
  }
  const entry = first.clusterMembers.find(({ actor }) => actor === self.actor);
  const isTaken = entry !== undefined && entry.instance !== self.instance && entry.instance !== predecessor?.instance;
  const founded = promised === undefined ? undefined : foundedBy(promised);
  if (entry !== undefined && !isTaken && founded?.clusterId === first.clusterId) return { kind: 'found', founded };
  // The responding node may not know yet that the actor id is free, so let the leader decide.
  const warnings = isTaken ? [actorInUseMessage(entry, first.self.address)] : [];
  return { kind: 'join', member: first.self, members: first.clusterMembers, warnings };
}

/** Returns the initial state of a joining node, which knows no voters until it receives them in the log. */
export function joinedTo(clusterId: string, members: readonly Member[], vouchers: readonly Voucher[] = []): Founded {
  return { clusterId, membership: { voters: [], outgoing: [], learners: [], members: [] }, members, vouchers };
}

function whyNotPromised(member: Member, nodes: readonly Introduction[], promised: readonly Member[]): string[] {
  const name = nameOf(member);
  const node = nodes.find(({ self }) => self.instance === member.instance);
  if (node === undefined) return [`${name} does not answer`];
  if (node.promised.length === 0) return [`${name} has not agreed to the founding members yet`];
  if (sameNodes(node.promised, promised)) return [];
  return [
    `${name} has agreed to the founding members ${actorsOf(node.promised)}, not to ${actorsOf(promised)}: stop all ` +
      'of them, give all the same --peer-addr list, remove their data directories, which hold no events yet, and ' +
      'start again',
  ];
}

function includes(members: readonly Member[], member: Member): boolean {
  return members.some(({ actor, instance }) => actor === member.actor && instance === member.instance);
}

function sameNodes(first: readonly Member[], second: readonly Member[]): boolean {
  return first.length === second.length && first.every((member) => includes(second, member));
}

function nameOf({ actor, address }: Member): string {
  return `node ${actor} (${address})`;
}

export function actorsOf(members: readonly Member[]): string {
  return members.map(({ actor }) => actor).join(', ');
}

function inOrder(members: readonly Member[]): Member[] {
  return [...members].sort((a, b) => a.actor - b.actor);
}
