import type { ActorId, GroupId } from '../../base/index.js';
import { isHeldBy, type NewStream, type Placement, type StoredMebibytes, streamOf } from './catalogue.js';
import type { ClusterMember, ClusterState } from './cluster-commands.js';

/*
 * Where streams go. All members decide it for themselves, from the same state and with the same outcome: what these
 * functions say may only change together with the active version.
 */

type Placed = Pick<ClusterState, 'members' | 'streams'>;

/**
 * Gives a new stream to the members with the fewest replicas, and among equals to those that store least. Unreachable
 * and drained members get it only where others lack. A member that restores the stream has it already, and leads it.
 */
export function placeFor(state: Placed, stream: NewStream): Omit<Placement, 'founders'> {
  const { replicas: wanted, unreachable, storedMebibytes, restoredBy: first } = stream;
  const { replicas: load, leaders } = loadsIn(state, storedMebibytes);
  const { fit, there, staying } = standingOf(state.members, unreachable);
  const replicas = inOrder(filled(first === undefined ? [] : [first], wanted, [fit, there, staying], load));
  return { wanted, replicas, leader: first ?? leaders.leastOf(candidatesIn(replicas, { fit, there })), later: [] };
}

/**
 * Gives each stream the replicas that it lacks, as after one of its members has left, and each member its share of the
 * replicas and of leading. No more replicas move than have to. Members that are `unreachable` get replicas only where
 * others lack: a move to one of them would not end, and would hold up the member that it comes from. Where more would
 * move with them, the state names them as `awaited`.
 */
export function balanced(state: ClusterState, unreachable: readonly ActorId[] = []): ClusterState {
  const next = balancedWithout(state, unreachable);
  if (unreachable.length > 0 && balancedWithout(next, []) !== next) return { ...next, awaited: unreachable };
  const { awaited, ...settled } = next;
  return awaited === undefined ? next : settled;
}

function balancedWithout(state: ClusterState, unreachable: readonly ActorId[]): ClusterState {
  const [standing, reachable] = [standingOf(state.members), standingOf(state.members, unreachable)];
  const { replicas: load } = loadsIn(state);
  const complete = replaced(state, load, (placement) => completed(placement, standing, reachable, load));
  // A removal is no reason to take from them either: they may have the only replica.
  const shares = sharesOf(state.members.some(({ isLeaving }) => isLeaving) ? reachable.fit : standing.fit, load);
  for (const [actor, share] of shares)
    if (unreachable.includes(actor)) shares.set(actor, Math.min(share, load.of(actor)));
  const level = (placement: Placement): readonly ActorId[] =>
    isLost(placement, standing, reachable) ? placement.replicas : levelled(placement, shares, load);
  return withLeaders(replaced(complete, load, level));
}

/** No configuration names a member that has left. */
export function withoutFormer(state: ClusterState, actor: ActorId): ClusterState {
  return placedAnew(state, (placement) => {
    const { former = [] } = placement;
    return former.includes(actor) ? { ...placement, former: without(former, [actor]) } : placement;
  });
}

/** Gives each member its share of leading, and nothing to lead to one that can't, while another has a replica. */
export function withLeaders(state: ClusterState): ClusterState {
  const standing = standingOf(state.members);
  const { leaders } = loadsIn(state);
  const next = placedAnew(state, (placement) => {
    const candidates = candidatesIn(placement.replicas, standing);
    const [leader, least] = [placement.leader, leaders.leastOf(candidates)];
    if (candidates.includes(leader) && leaders.of(leader) - leaders.of(least) <= 1) return placement;
    leaders.change([leader], [least]);
    return { ...placement, leader: least };
  });
  // Each round brings the members closer together, so there is a last one.
  return next === state ? state : withLeaders(next);
}

/** Those that are to lead a group in the place of a member, the first of them where it can; none: it goes on. */
export function successorsOf(state: ClusterState, group: GroupId, leader: ActorId): readonly ActorId[] {
  const stream = streamOf(state, group);
  const preferred = [stream?.placement?.leader ?? leader].filter((actor) => actor !== leader);
  if (!isDrained(state, leader)) return preferred;
  const { fit } = standingOf(state.members);
  return [...preferred, ...without(fit, preferred).filter((actor) => stream === undefined || isHeldBy(stream, actor))];
}

export function isDrained({ members }: Pick<ClusterState, 'members'>, actor: ActorId): boolean {
  return members.some((member) => member.actor === actor && member.isDrained === true);
}

/** How a stream's place in one state differs from that in an earlier one. */
export interface StreamMove {
  readonly stream: string;
  /** Members that lose their replica, and those that get one. */
  readonly from: readonly ActorId[];
  readonly to: readonly ActorId[];
  /** Equal where that stays. */
  readonly formerLeader: ActorId;
  readonly leader: ActorId;
}

/** What has moved between two states, of the streams that are in both. */
export function movesBetween(before: ClusterState, after: ClusterState): StreamMove[] {
  return after.streams.flatMap(({ name: stream, group, placement }) => {
    const was = streamOf(before, group)?.placement;
    if (placement === undefined || was === undefined) return [];
    const [from, to] = [without(was.replicas, placement.replicas), without(placement.replicas, was.replicas)];
    const [formerLeader, leader] = [was.leader, placement.leader];
    return from.length + to.length > 0 || leader !== formerLeader ? [{ stream, from, to, formerLeader, leader }] : [];
  });
}

/** What can be asked of the members. Each list is a part of the next. */
export interface Standing {
  /** They can lead. */
  readonly fit: readonly ActorId[];
  /** Drained ones too. */
  readonly there: readonly ActorId[];
  /** Also those that are away. */
  readonly staying: readonly ActorId[];
}

export function standingOf(members: readonly ClusterMember[], unreachable: readonly ActorId[] = []): Standing {
  const staying = members.filter(({ isLeaving }) => isLeaving !== true);
  const there = staying.filter(({ actor, isAway }) => isAway !== true && !unreachable.includes(actor));
  const fit = there.filter(({ isDrained }) => isDrained !== true);
  const actorsOf = (some: readonly ClusterMember[]): ActorId[] => some.map(({ actor }) => actor);
  return { fit: actorsOf(fit), there: actorsOf(there), staying: actorsOf(staying) };
}

/** Those that are to lead a stream with these replicas; where none can, any of them. */
function candidatesIn(replicas: readonly ActorId[], { fit, there }: Omit<Standing, 'staying'>): readonly ActorId[] {
  const among = [fit, there].map((actors) => replicas.filter((actor) => actors.includes(actor)));
  return among.find(({ length }) => length > 0) ?? replicas;
}

/**
 * A replica on a member that is away is given up where another member can take its place, and where there is a majority
 * that can copy it.
 */
function completed(placement: Placement, standing: Standing, reachable: Standing, load: Load): readonly ActorId[] {
  const { replicas, wanted } = placement;
  const { there, staying } = standing;
  const held = replicas.filter((actor) => staying.includes(actor));
  const kept = isLost(placement, standing, reachable) ? held : held.filter((actor) => there.includes(actor));
  const next = filled(kept, wanted, [reachable.fit, reachable.there, there, held], load);
  // The last one stays where it is until somebody can take its place.
  return next.length === 0 ? replicas : next;
}

/** Whether a stream has no majority that could copy it. */
function isLost({ replicas, former = [] }: Placement, { there, staying }: Standing, reachable: Standing): boolean {
  const held = replicas.filter((actor) => staying.includes(actor));
  const [away, down] = [without(held, there), without(held, reachable.there)];
  // A move may not have begun: the members that it comes from vote then, and not those that are down.
  const standIns = former.filter((actor) => reachable.there.includes(actor));
  return 2 * Math.max(away.length, down.length - standIns.length) >= replicas.length;
}

/** Members that have more than their share give to those that have less. */
function levelled({ replicas }: Placement, shares: ReadonlyMap<ActorId, number>, load: Load): readonly ActorId[] {
  const excess = (actor: ActorId): number => load.of(actor) - (shares.get(actor) ?? load.of(actor));
  const givers = replicas.filter((actor) => excess(actor) > 0).sort((a, b) => excess(b) - excess(a));
  if (givers.length === 0) return replicas;
  const takers = [...shares.keys()]
    .filter((actor) => excess(actor) < 0 && !replicas.includes(actor))
    .sort((a, b) => excess(a) - excess(b));
  const moved = Math.min(givers.length, takers.length);
  return [...without(replicas, givers.slice(0, moved)), ...takers.slice(0, moved)];
}

/**
 * How many replicas each member is to have. One pass over the streams gets there: as long as one member has more than
 * its share and another less, some stream is on the first and not on the second.
 */
function sharesOf(actors: readonly ActorId[], load: Load): Map<ActorId, number> {
  const total = actors.reduce((sum, actor) => sum + load.of(actor), 0);
  const least = Math.floor(total / actors.length);
  // Those that have most keep what can't be divided.
  const withMore = total - least * actors.length;
  const ascending = load.least(actors, actors.length);
  return new Map(ascending.map((actor, at) => [actor, at < actors.length - withMore ? least : least + 1]));
}

/** Adds the least loaded of each tier, until there are as many as wanted, or no more. */
function filled(
  chosen: readonly ActorId[],
  wanted: number,
  tiers: readonly (readonly ActorId[])[],
  load: Load,
): readonly ActorId[] {
  const all = [...chosen];
  for (const tier of tiers) all.push(...load.least(without(tier, all), wanted - all.length));
  return all;
}

function replaced(state: ClusterState, load: Load, choose: (placement: Placement) => readonly ActorId[]): ClusterState {
  return placedAnew(state, (placement) => {
    const replicas = inOrder(choose(placement));
    const [added, removed] = [without(replicas, placement.replicas), without(placement.replicas, replicas)];
    if (added.length + removed.length === 0) return placement;
    load.change(removed, added);
    const later = inOrder([...without(placement.later, removed), ...added]);
    const former = inOrder([...without(placement.former ?? [], added), ...removed]);
    return { ...placement, replicas, later, former };
  });
}

/** The same state where all placements stay the same. */
function placedAnew(state: ClusterState, change: (placement: Placement) => Placement): ClusterState {
  const streams = state.streams.map((entry) => {
    const placement = entry.placement && change(entry.placement);
    return placement === undefined || placement === entry.placement ? entry : { ...entry, placement };
  });
  return streams.every((entry, position) => entry === state.streams[position]) ? state : { ...state, streams };
}

/** How many replicas each member has or is to get, and how many it is to lead; `default` does not count. */
function loadsIn({ streams }: Placed, stored?: StoredMebibytes): { readonly replicas: Load; readonly leaders: Load } {
  const [replicas, leaders] = [new Load(stored), new Load()];
  for (const { placement } of streams) {
    if (placement === undefined) continue;
    replicas.change([], placement.replicas);
    leaders.change([], [placement.leader]);
  }
  return { replicas, leaders };
}

class Load {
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

  /** At most `count` of these; of equals, those that store less, and then the lower actor ids. */
  least(actors: readonly ActorId[], count: number): ActorId[] {
    if (count <= 0) return [];
    // A member that has not told is busy, or has just gone.
    const stored = (actor: ActorId): number => this.stored[actor] ?? Number.MAX_SAFE_INTEGER;
    return [...actors].sort((a, b) => this.of(a) - this.of(b) || stored(a) - stored(b) || a - b).slice(0, count);
  }

  /** The first of equals. */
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
