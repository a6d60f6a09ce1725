import { type ActorId, assert, invalidArgument, type LogIndex, present, type Seat } from '../base/index.js';

/** One replica of a Raft group, and the node that stores it. */
export interface ReplicaSeat extends Seat {
  /** The replica id. Absent for a node's original replica; each replacement of a quarantined one has a new id. */
  readonly replica?: number;
}

/** Keeps only the fields that a configuration record stores. */
export function replicaSeat({ actor, instance }: Seat, replica: number | undefined): ReplicaSeat {
  return replica === undefined ? { actor, instance } : { actor, instance, replica };
}

/**
 * The members, by their parts. While `outgoing` is not empty the configuration is joint:
 * every decision needs a majority of `voters` and one of `outgoing`
 * (dissertation, section 4.3). Learners receive the log and count in no majority.
 */
export interface Configuration {
  readonly voters: readonly ActorId[];
  readonly outgoing: readonly ActorId[];
  readonly learners: readonly ActorId[];
  /** Which node each of them is, ascending by actor; absent: the driver does not tell them apart. */
  readonly members?: readonly ReplicaSeat[];
}

export function isVoter(configuration: Configuration, actor: ActorId): boolean {
  return configuration.voters.includes(actor) || configuration.outgoing.includes(actor);
}

/** Whether no other server has a say: this one's log is the majority. */
export function isOnlyVoter(configuration: Configuration, actor: ActorId): boolean {
  return configuration.voters.length === 1 && configuration.outgoing.length === 0 && isVoter(configuration, actor);
}

export function isLearner(configuration: Configuration, actor: ActorId): boolean {
  return configuration.learners.includes(actor) && !isVoter(configuration, actor);
}

export function isMember(configuration: Configuration, actor: ActorId): boolean {
  return isVoter(configuration, actor) || configuration.learners.includes(actor);
}

/** Between two configurations: decisions need a majority of both. */
export function isJoint(configuration: Configuration): boolean {
  return configuration.outgoing.length > 0;
}

function sameActors(first: readonly ActorId[], second: readonly ActorId[]): boolean {
  return first.length === second.length && first.every((actor) => second.includes(actor));
}

/** All servers that receive the log, each once. */
export function membersOf(configuration: Configuration): ActorId[] {
  return [...new Set([...configuration.voters, ...configuration.outgoing, ...configuration.learners])];
}

/** A configuration and the log index that put it in force. */
export interface IndexedConfiguration {
  readonly index: LogIndex;
  readonly configuration: Configuration;
}

/**
 * What records of the log have put in force one after another, each with its
 * record's index: the log's fate is theirs. A truncated one gives way to the one
 * before it, and what was replaced below the log's begin is forgotten.
 */
export class IndexedHistory<Indexed extends { readonly index: LogIndex }> {
  private history: Indexed[];

  /** `history` is ascending by index; its first one stands at or below the log's begin and is never truncated. */
  constructor(history: readonly Indexed[]) {
    assert(history.length > 0, 'the history must have an initial entry');
    this.history = [...history];
  }

  /** Those that the log still tells of, the latest last. */
  get all(): readonly Indexed[] {
    return this.history;
  }

  get latest(): Indexed {
    return present(this.history.at(-1), 'the history is empty');
  }

  /** What was in force as of an index that is not below the first one's. */
  asOf(index: LogIndex): Indexed {
    return present(this.history.findLast((each) => each.index <= index) ?? this.history[0], 'the history is empty');
  }

  /** What was in force as of an index, and all that came after it. */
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

  /** The log begins after `index` from now on. */
  cutThrough(index: LogIndex): void {
    this.history = this.since(index);
  }

  /** The log is replaced by a snapshot, as of which this one is in force. */
  replaceWith(inForce: Indexed): void {
    this.history = [inForce];
  }
}

/** One step of a change: what an actor is to be from now on. */
export interface MemberChange {
  readonly actor: ActorId;
  readonly to: 'voter' | 'learner' | 'removed';
}

/**
 * The configuration that `changes` lead to, all at once. Where they change the voters it is joint (dissertation,
 * section 4.3): until it is left, decisions need a majority of the voters before and one of those after. Learners alone
 * change at once, because they count for nothing.
 *
 * Throws INVALID_ARGUMENT where `current` is joint itself, where nothing would change, where an actor is named twice or
 * is no member, and where no server would be left to vote.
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

/** What follows a joint configuration once that is committed. */
export function leaveJoint({ voters, learners }: Configuration): Configuration {
  return { voters, outgoing: [], learners };
}

/** The configuration with the seats of its members, by those before and, first, `introduced`. */
export function seated(
  configuration: Configuration,
  before: Configuration,
  introduced: readonly ReplicaSeat[],
): Configuration {
  if (before.members === undefined) return configuration;
  // Without further keys, such as an address: the leader must hold exactly what its followers decode.
  const known = new Map(
    [...before.members, ...introduced].map((seat) => [seat.actor, replicaSeat(seat, seat.replica)]),
  );
  const members = ascending(membersOf(configuration)).map((actor) =>
    present(known.get(actor), `the node identity of actor ${actor} is unknown`),
  );
  return { ...configuration, members };
}

function ascending(actors: Iterable<ActorId>): ActorId[] {
  return [...actors].sort((a, b) => a - b);
}
