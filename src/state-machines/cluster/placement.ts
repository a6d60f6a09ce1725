import type { ActorId, GroupId } from '../../base/index.ts';
import { isHeldBy, type NewStream, type Placement, type StoredMebibytes, streamOf } from './catalogue.ts';
import type { ClusterMember, ClusterState } from './cluster-commands.ts';

/*
 * Stream placement. Every member computes it from the same state and must get the same result, so the behavior of these
 * functions may only change together with the active version.
 */

type Placed = Pick<ClusterState, 'members' | 'streams'>;

/**
 * Places a new stream on the members with the fewest replicas, breaking ties by disk usage. Unreachable and drained
 * members are a last resort. A member that restores the stream always gets a replica and becomes its leader.
 */
export function placeFor(state: Placed, stream: NewStream): Omit<Placement, 'founders'> {
  const { replicas: wanted, unreachable, storedMebibytes, restoredBy: first } = stream;
  const { replicas: load, leaders } = loadsIn(state, storedMebibytes);
  const { fit, available, staying } = availabilityOf(state.members, unreachable);
  const replicas = inOrder(filled(first === undefined ? [] : [first], wanted, [fit, available, staying], load));
  return { wanted, replicas, leader: first ?? leaders.leastOf(candidatesIn(replicas, { fit, available })), later: [] };
}

/**
 * Replaces missing replicas, for example after a member has left, and evens out replicas and leaders with as few moves
 * as possible. `unreachable` members get replicas only as a last resort, because a move to them would never finish and
 * would block the source member. If they prevent further moves, the state lists them in `awaited`.
 */
export function balanced(state: ClusterState, unreachable: readonly ActorId[] = []): ClusterState {
  const next = balancedWithout(state, unreachable);
  if (unreachable.length > 0 && balancedWithout(next, []) !== next) return { ...next, awaited: unreachable };
  const { awaited, ...settled } = next;
  return awaited === undefined ? next : settled;
}

function balancedWithout(state: ClusterState, unreachable: readonly ActorId[]): ClusterState {
  const availability = availabilityOf(state.members);
  const reachable = availabilityOf(state.members, unreachable);
  const { replicas: load } = loadsIn(state);
  const complete = replaced(state, load, (placement) => completed(placement, availability, reachable, load));
  // The removal of a member does not move replicas off unreachable members either, because they may have the only copy.
  const shares = sharesOf(state.members.some(({ isLeaving }) => isLeaving) ? reachable.fit : availability.fit, load);
  for (const [actor, share] of shares)
    if (unreachable.includes(actor)) shares.set(actor, Math.min(share, load.of(actor)));
  const level = (placement: Placement): readonly ActorId[] =>
    lacksMajority(placement, availability, reachable) ? placement.replicas : levelled(placement, shares, load);
  return withLeaders(replaced(complete, load, level));
}

/** Drops a removed member from all `former` lists, since no Raft configuration lists it any longer. */
export function withoutFormer(state: ClusterState, actor: ActorId): ClusterState {
  return mapPlacements(state, (placement) => {
    const { former = [] } = placement;
    return former.includes(actor) ? { ...placement, former: without(former, [actor]) } : placement;
  });
}

/** Evens out the preferred leaders. A drained or absent member leads only if no other replica can. */
export function withLeaders(state: ClusterState): ClusterState {
  const availability = availabilityOf(state.members);
  const { leaders } = loadsIn(state);
  const next = mapPlacements(state, (placement) => {
    const candidates = candidatesIn(placement.replicas, availability);
    const leader = placement.leader;
    const least = leaders.leastOf(candidates);
    if (candidates.includes(leader) && leaders.of(leader) - leaders.of(least) <= 1) return placement;
    leaders.change([leader], [least]);
    return { ...placement, leader: least };
  });
  // Each round reduces the imbalance, so the recursion terminates.
  return next === state ? state : withLeaders(next);
}

/** The members that `leader` should transfer leadership to, best first. Empty if it should remain the leader. */
export function successorsOf(state: ClusterState, group: GroupId, leader: ActorId): readonly ActorId[] {
  const stream = streamOf(state, group);
  const preferred = [stream?.placement?.leader ?? leader].filter((actor) => actor !== leader);
  if (!isDrained(state, leader)) return preferred;
  const { fit } = availabilityOf(state.members);
  return [...preferred, ...without(fit, preferred).filter((actor) => stream === undefined || isHeldBy(stream, actor))];
}

export function isDrained({ members }: Pick<ClusterState, 'members'>, actor: ActorId): boolean {
  return members.some((member) => member.actor === actor && member.isDrained === true);
}

/** The change in a stream's placement between two states. */
export interface StreamMove {
  readonly stream: string;
  /** The members that lose a replica (`from`) and those that gain one (`to`). */
  readonly from: readonly ActorId[];
  readonly to: readonly ActorId[];
  /** Equal to `leader` if the leader is unchanged. */
  readonly formerLeader: ActorId;
  readonly leader: ActorId;
}

/** Lists the placement changes of the streams that exist in both states. */
export function movesBetween(before: ClusterState, after: ClusterState): StreamMove[] {
  return after.streams.flatMap(({ name: stream, group, placement }) => {
    const was = streamOf(before, group)?.placement;
    if (placement === undefined || was === undefined) return [];
    const from = without(was.replicas, placement.replicas);
    const to = without(placement.replicas, was.replicas);
    const formerLeader = was.leader;
    const leader = placement.leader;
    return from.length + to.length > 0 || leader !== formerLeader ? [{ stream, from, to, formerLeader, leader }] : [];
  });
}

/** Members grouped by availability. Each list is a subset of the next. */
export interface Availability {
  /** Members that can lead. */
  readonly fit: readonly ActorId[];
  /** Members that are reachable, including drained ones. */
  readonly available: readonly ActorId[];
  /** Members that are not leaving, including absent and unreachable ones. */
  readonly staying: readonly ActorId[];
}

export function availabilityOf(members: readonly ClusterMember[], unreachable: readonly ActorId[] = []): Availability {
  const staying = members.filter(({ isLeaving }) => isLeaving !== true);
  const available = staying.filter(({ actor, isAway }) => isAway !== true && !unreachable.includes(actor));
  const fit = available.filter(({ isDrained }) => isDrained !== true);
  const actorsOf = (some: readonly ClusterMember[]): ActorId[] => some.map(({ actor }) => actor);
  return { fit: actorsOf(fit), available: actorsOf(available), staying: actorsOf(staying) };
}

/** The replicas that are best suited to lead, or all of them if none is available. */
function candidatesIn(
  replicas: readonly ActorId[],
  { fit, available }: Omit<Availability, 'staying'>,
): readonly ActorId[] {
  const among = [fit, available].map((actors) => replicas.filter((actor) => actors.includes(actor)));
  return among.find(({ length }) => length > 0) ?? replicas;
}

/**
 * Tops up a stream's replicas. A replica on an absent member is dropped only if another member can take it and a
 * majority is available to copy from.
 */
function completed(
  placement: Placement,
  availability: Availability,
  reachable: Availability,
  load: MemberLoad,
): readonly ActorId[] {
  const { replicas, wanted } = placement;
  const { available, staying } = availability;
  const held = replicas.filter((actor) => staying.includes(actor));
  const kept = lacksMajority(placement, availability, reachable)
    ? held
    : held.filter((actor) => available.includes(actor));
  const next = filled(kept, wanted, [reachable.fit, reachable.available, available, held], load);
  // The last replica stays in place until another member can take it.
  return next.length === 0 ? replicas : next;
}

/** Whether a stream has no available majority to copy from. */
function lacksMajority(
  { replicas, former = [] }: Placement,
  { available, staying }: Availability,
  reachable: Availability,
): boolean {
  const held = replicas.filter((actor) => staying.includes(actor));
  const away = without(held, available);
  const down = without(held, reachable.available);
  // If a move has not started yet, its source members are still the voters, instead of the members that are down.
  const standIns = former.filter((actor) => reachable.available.includes(actor));
  return 2 * Math.max(away.length, down.length - standIns.length) >= replicas.length;
}

/** Moves replicas from members above their share to members below it. */
function levelled({ replicas }: Placement, shares: ReadonlyMap<ActorId, number>, load: MemberLoad): readonly ActorId[] {
  const excess = (actor: ActorId): number => load.of(actor) - (shares.get(actor) ?? load.of(actor));
  const donors = replicas.filter((actor) => excess(actor) > 0).sort((a, b) => excess(b) - excess(a));
  if (donors.length === 0) return replicas;
  const recipients = [...shares.keys()]
    .filter((actor) => excess(actor) < 0 && !replicas.includes(actor))
    .sort((a, b) => excess(a) - excess(b));
  const moved = Math.min(donors.length, recipients.length);
  return [...without(replicas, donors.slice(0, moved)), ...recipients.slice(0, moved)];
}

/**
 * The target number of replicas for each member (its share). One pass over the streams reaches these targets: while one
 * member is above its share and another is below, some stream has a replica on the first but not on the second.
 */
function sharesOf(actors: readonly ActorId[], load: MemberLoad): Map<ActorId, number> {
  const total = actors.reduce((sum, actor) => sum + load.of(actor), 0);
  const least = Math.floor(total / actors.length);
  // If the total does not divide evenly, the members that have the most replicas keep one extra each.
  const withMore = total - least * actors.length;
  const ascending = load.least(actors, actors.length);
  return new Map(ascending.map((actor, at) => [actor, at < actors.length - withMore ? least : least + 1]));
}

/** Adds the least loaded members, tier by tier, until `wanted` is reached or none are left. */
function filled(
  chosen: readonly ActorId[],
  wanted: number,
  tiers: readonly (readonly ActorId[])[],
  load: MemberLoad,
): readonly ActorId[] {
  const all = [...chosen];
  for (const tier of tiers) all.push(...load.least(without(tier, all), wanted - all.length));
  return all;
}

function replaced(
  state: ClusterState,
  load: MemberLoad,
  choose: (placement: Placement) => readonly ActorId[],
): ClusterState {
  return mapPlacements(state, (placement) => {
    const replicas = inOrder(choose(placement));
    const added = without(replicas, placement.replicas);
    const removed = without(placement.replicas, replicas);
    if (added.length + removed.length === 0) return placement;
    load.change(removed, added);
    const later = inOrder([...without(placement.later, removed), ...added]);
    const former = inOrder([...without(placement.former ?? [], added), ...removed]);
    return { ...placement, replicas, later, former };
  });
}

/** Maps all placements. Returns the same state object if none changes. */
function mapPlacements(state: ClusterState, change: (placement: Placement) => Placement): ClusterState {
  const streams = state.streams.map((entry) => {
    const placement = entry.placement && change(entry.placement);
    return placement === undefined || placement === entry.placement ? entry : { ...entry, placement };
  });
  return streams.every((entry, position) => entry === state.streams[position]) ? state : { ...state, streams };
}

/** Counts the replicas and preferred leaders assigned to each member, excluding the stream `default`. */
function loadsIn(
  { streams }: Placed,
  stored?: StoredMebibytes,
): { readonly replicas: MemberLoad; readonly leaders: MemberLoad } {
  const replicas = new MemberLoad(stored);
  const leaders = new MemberLoad();
  for (const { placement } of streams) {
    if (placement === undefined) continue;
    replicas.change([], placement.replicas);
    leaders.change([], [placement.leader]);
  }
  return { replicas, leaders };
}

class MemberLoad {
  private readonly counts = new Map<ActorId, number>();
  private readonly stored: StoredMebibytes;

  constructor(stored: StoredMebibytes = {}) {
    this.stored = stored;
  }

  of(actor: ActorId): number {
    return this.counts.get(actor) ?? 0;
  }

  change(removed: readonly ActorId[], added: readonly ActorId[]): void {
    for (const actor of removed) this.counts.set(actor, this.of(actor) - 1);
    for (const actor of added) this.counts.set(actor, this.of(actor) + 1);
  }

  /** Returns up to `count` of the least loaded actors. Ties go to lower disk usage, then to the lower actor id. */
  least(actors: readonly ActorId[], count: number): ActorId[] {
    if (count <= 0) return [];
    // A member that did not report its usage is busy or has just failed, so it sorts last.
    const stored = (actor: ActorId): number => this.stored[actor] ?? Number.MAX_SAFE_INTEGER;
    return [...actors].sort((a, b) => this.of(a) - this.of(b) || stored(a) - stored(b) || a - b).slice(0, count);
  }

  /** Returns the least loaded actor, or the first one in a tie. */
  leastOf(actors: readonly ActorId[]): ActorId {
    return actors.reduce((least, actor) => (this.of(actor) < this.of(least) ? actor : least));
  }
}

function without(actors: readonly ActorId[], others: readonly ActorId[]): ActorId[] {
  return actors.filter((actor) => !others.includes(actor));
}

function inOrder(actors: readonly ActorId[]): ActorId[] {
  return [...actors].sort((a, b) => a - b);
}
