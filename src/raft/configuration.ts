import { type ActorId, assert, invalidArgument, type LogIndex, type NodeInstance, present } from '../base/index.ts';

/** One replica of a Raft group, and the node that stores it. */
export interface ReplicaInstance extends NodeInstance {
  /** The replica id. Absent for a node's original replica; each replacement of a quarantined one has a new id. */
  readonly replica?: number;
}

/** Keeps only the fields that a configuration record stores. */
export function replicaInstance({ actor, instance }: NodeInstance, replica: number | undefined): ReplicaInstance {
  return replica === undefined ? { actor, instance } : { actor, instance, replica };
}

/**
 * The members of a Raft group, by role. While `outgoing` is not empty the configuration is joint, and every decision
 * needs a majority of both `voters` and `outgoing` (dissertation, section 4.3). Learners receive the log but do not
 * count towards any majority.
 */
export interface Configuration {
  readonly voters: readonly ActorId[];
  readonly outgoing: readonly ActorId[];
  readonly learners: readonly ActorId[];
  /** The node identity of each member, sorted by actor id. Absent if the driver does not track identities. */
  readonly members?: readonly ReplicaInstance[];
}

export function isVoter(configuration: Configuration, actor: ActorId): boolean {
  return configuration.voters.includes(actor) || configuration.outgoing.includes(actor);
}

/** Whether `actor` is the only voter, and therefore a majority on its own. */
export function isOnlyVoter(configuration: Configuration, actor: ActorId): boolean {
  return configuration.voters.length === 1 && configuration.outgoing.length === 0 && isVoter(configuration, actor);
}

export function isLearner(configuration: Configuration, actor: ActorId): boolean {
  return configuration.learners.includes(actor) && !isVoter(configuration, actor);
}

export function isMember(configuration: Configuration, actor: ActorId): boolean {
  return isVoter(configuration, actor) || configuration.learners.includes(actor);
}

/** Whether the configuration is in a transition, in which decisions need majorities of both the old and new voters. */
export function isJoint(configuration: Configuration): boolean {
  return configuration.outgoing.length > 0;
}

function sameActors(first: readonly ActorId[], second: readonly ActorId[]): boolean {
  return first.length === second.length && first.every((actor) => second.includes(actor));
}

/** Returns all voters and learners, without duplicates. */
export function membersOf(configuration: Configuration): ActorId[] {
  return [...new Set([...configuration.voters, ...configuration.outgoing, ...configuration.learners])];
}

/** A configuration and the index of the entry that introduced it. */
export interface IndexedConfiguration {
  readonly index: LogIndex;
  readonly configuration: Configuration;
}

/**
 * A sequence of values set by log records, each with its record's index. It is truncated and compacted along with the
 * log: truncation restores the previous value, and compaction drops superseded ones.
 */
export class IndexedHistory<Indexed extends { readonly index: LogIndex }> {
  private history: Indexed[];

  /** `history` is sorted by index. Its first element is at or before the start of the log and is never truncated. */
  constructor(history: readonly Indexed[]) {
    assert(history.length > 0, 'the history must have an initial entry');
    this.history = [...history];
  }

  /** All retained values, oldest first. */
  get all(): readonly Indexed[] {
    return this.history;
  }

  get latest(): Indexed {
    return present(this.history.at(-1), 'the history is empty');
  }

  /** Returns the value in effect at `index`, or the oldest one if `index` precedes it. */
  asOf(index: LogIndex): Indexed {
    return present(this.history.findLast((each) => each.index <= index) ?? this.history[0], 'the history is empty');
  }

  /** Returns the value in effect at `index` and all later ones. */
  since(index: LogIndex): Indexed[] {
    return this.history.slice(this.history.indexOf(this.asOf(index)));
  }

  append(next: Indexed): void {
    assert(next.index > this.latest.index, 'history entries must be added in index order');
    this.history.push(next);
  }

  truncateAfter(index: LogIndex): void {
    while (this.history.length > 1 && this.latest.index > index) this.history.pop();
  }

  /** Drops the values that were superseded at or before `index`, after the log was compacted. */
  compactThrough(index: LogIndex): void {
    this.history = this.since(index);
  }

  /** Resets to the value in effect at a snapshot that replaced the log. */
  replaceWith(configuration: Indexed): void {
    this.history = [configuration];
  }
}

/** One part of a membership change: the new role of an actor. */
export interface MemberChange {
  readonly actor: ActorId;
  readonly to: 'voter' | 'learner' | 'removed';
}

/**
 * Returns the configuration that results from applying all `changes` at once. It is joint if the voters change
 * (dissertation, section 4.3). A change of learners alone needs no joint phase, because they count in no majority.
 *
 * Throws INVALID_ARGUMENT if `current` is already joint, nothing would change, an actor is listed twice, a removed
 * actor is not a member, or no voter would remain.
 */
export function changeConfiguration(current: Configuration, changes: readonly MemberChange[]): Configuration {
  if (isJoint(current)) throw invalidArgument('another membership change is in progress');
  const voters = new Set(current.voters);
  const learners = new Set(current.learners);
  const named = new Set<ActorId>();
  for (const { actor, to } of changes) {
    if (named.has(actor)) throw invalidArgument(`actor ${actor} is named twice`);
    named.add(actor);
    if (to === 'removed' && !voters.has(actor) && !learners.has(actor))
      throw invalidArgument(`actor ${actor} is not a member`);
    voters.delete(actor);
    learners.delete(actor);
    if (to === 'voter') voters.add(actor);
    else if (to === 'learner') learners.add(actor);
  }
  if (voters.size === 0) throw invalidArgument('no voter would be left');
  const next = { voters: ascending(voters), learners: ascending(learners) };
  const sameVoters = sameActors(next.voters, current.voters);
  if (sameVoters && sameActors(next.learners, current.learners))
    throw invalidArgument('the membership would not change');
  return { ...next, outgoing: sameVoters ? [] : current.voters };
}

/** Returns the configuration that follows a committed joint configuration. */
export function leaveJoint({ voters, learners }: Configuration): Configuration {
  return { voters, outgoing: [], learners };
}

/** Adds the members' node identities to `configuration`, taking them from `introduced` or else from `before`. */
export function withIdentities(
  configuration: Configuration,
  before: Configuration,
  introduced: readonly ReplicaInstance[],
): Configuration {
  if (before.members === undefined) return configuration;
  // Strip extra keys such as the address, because the leader must hold exactly what its followers decode.
  const known = new Map(
    [...before.members, ...introduced].map((entry) => [entry.actor, replicaInstance(entry, entry.replica)]),
  );
  const members = ascending(membersOf(configuration)).map((actor) =>
    present(known.get(actor), `the node identity of actor ${actor} is unknown`),
  );
  return { ...configuration, members };
}

function ascending(actors: Iterable<ActorId>): ActorId[] {
  return [...actors].sort((a, b) => a - b);
}
