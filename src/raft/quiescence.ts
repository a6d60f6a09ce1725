import type { ActorId } from '../base/index.js';
import { isJoint, isVoter, membersOf } from './configuration.js';
import type { Heartbeat, HeartbeatResult, Message } from './messages.js';
import type { Progress } from './progress.js';
import { isQuorum } from './quorum.js';
import type { FollowerRole, LeaderRole, ServerState } from './server-state.js';
import { doubt, trustsQuorum, wasSparse } from './sparse-heartbeats.js';

/*
 * A group in which nothing happens quiesces: no heartbeats, no election timer.
 * CockroachDB's quiescence and TiKV's hibernation are the models; here the
 * followers are asked, and the leader quiesces only when all of them have that
 * are there. The return of one wakes it, and so does a loss that leaves no quorum.
 *
 * The leader asks with a heartbeat round, when each of them holds all that there
 * is, and was told that it is committed. A follower that agrees stops its election
 * timer and says so. A lost question or answer leaves the leader awake, and its next
 * heartbeat wakes the followers that have quiesced already; a late answer names
 * another round; a late question finds another log, or is followed by a heartbeat.
 *
 * A server that has quiesced relies on the driver, which watches nodes instead of
 * groups and reports those that fall silent (`RaftCore.peerPresence`) and links that
 * change. Every input wakes it: a member that campaigns wakes the leader if it
 * reaches it, and if not, a follower that refuses its pre-vote asks the leader
 * to speak up. A server that leads no more stays mute, and the follower gives up on
 * it an election time-out after the question. Nothing here bears on
 * safety: votes, commits and reads are decided as in a group that is awake.
 *
 * docs/internals/multi-raft.md goes through the cases.
 */

const AWAKE = { name: 'awake' } as const;
const QUIESCED = { name: 'quiesced' } as const;

// The leader

/** Called before a regular heartbeat round, which will ask the followers to quiesce where nothing is left to do. */
export function considerQuiescing(server: ServerState, role: LeaderRole): void {
  role.quiescence = hasNothingToDo(server, role) ? { name: 'asking', round: role.round + 1, agreed: new Set() } : AWAKE;
}

/** Whether the round that has just begun asks the followers to quiesce; any other round wakes them. */
export function asksToQuiesce(role: LeaderRole): boolean {
  return role.quiescence.name === 'asking' && role.quiescence.round === role.round;
}

/** A follower may agree to quiesce; one that has, and then wishes to hear the leader, takes that back. */
export function followerAnswered(server: ServerState, role: LeaderRole, from: ActorId, answer: HeartbeatResult): void {
  const { quiescence } = role;
  if (quiescence.name !== 'asking') return;
  if (!answer.quiesced && answer.round === 0) quiescence.agreed.delete(from);
  if (!answer.quiesced || answer.round !== quiescence.round) return;
  quiescence.agreed.add(from);
  quiesceOnceAgreed(server, role);
}

/** Quiesces once all followers have; whatever comes up after they were asked ends the asking. */
export function quiesceOnceAgreed(server: ServerState, role: LeaderRole): void {
  const { quiescence } = role;
  if (quiescence.name !== 'asking') return;
  const allAgreed = [...role.progress].every(
    ([follower, progress]) => quiescence.agreed.has(follower) || !isPresent(server, follower, progress),
  );
  if (allAgreed && hasNothingToDo(server, role)) role.quiescence = QUIESCED;
}

/** The follower can be reached, and its node was heard lately. */
function isPresent(server: ServerState, follower: ActorId, progress: Progress): boolean {
  return progress.linkOpen && !server.silentPeers.has(follower);
}

/**
 * A follower is about to be lost. A leader that has quiesced need not look into it as long as a quorum is there without
 * that one: all groups of a node learn of it at once.
 */
export function followerLost(server: ServerState, role: LeaderRole, lost: ActorId): void {
  const remains = (actor: ActorId): boolean => {
    const progress = role.progress.get(actor);
    return actor === server.self || (actor !== lost && progress !== undefined && isPresent(server, actor, progress));
  };
  if (!isQuorum(server.configuration, remains)) wakeLeader(server, role);
  doubt(server, role, lost);
  if (!trustsQuorum(server, role)) role.heartbeatDueMs = Math.min(role.heartbeatDueMs, nextHeartbeatMs(server));
}

/**
 * The leader counts on being heard and answered again. No follower that is there is blamed for its silence while it was
 * not to speak.
 */
export function wakeLeader(server: ServerState, role: LeaderRole): void {
  if (role.quiescence.name === 'quiesced') {
    for (const [follower, progress] of role.progress)
      if (isPresent(server, follower, progress)) progress.lastHeardMs = server.nowMs;
    role.heartbeatDueMs = nextHeartbeatMs(server);
  }
  role.quiescence = AWAKE;
}

/** Every message does but one that says that its sender has quiesced, and the answer to an election that is over. */
export function wakesLeader(message: Message): boolean {
  return message.type !== 'vote-response' && !(message.type === 'heartbeat-result' && message.quiesced);
}

/** Heartbeats of all groups are due at the same moments, so that those to one node travel together. */
export function nextHeartbeatMs({ nowMs, settings }: ServerState, isSparse = false): number {
  const intervalMs = isSparse ? settings.electionTimeoutMs : settings.heartbeatIntervalMs;
  return (Math.floor(nowMs / intervalMs) + 1) * intervalMs;
}

function hasNothingToDo(server: ServerState, role: LeaderRole): boolean {
  const { settings, log, commitIndex, configuration, durability } = server;
  if (settings.quiescence !== true || role.transfer !== undefined || role.reads.length > 0) return false;
  // Heartbeats tell this server when a follower's disk would let it lead.
  if (server.diskPressure !== 'ok') return false;
  if (commitIndex < role.noopIndex || commitIndex !== log.lastIndex || durability.durableIndex !== log.lastIndex)
    return false;
  // A learner waits to be made a voter, and a leader that does not vote is about to leave.
  if (isJoint(configuration) || configuration.learners.length > 0 || !isVoter(configuration, server.self)) return false;
  if (role.progress.size !== membersOf(configuration).length - 1) return false;
  const present = new Set([server.self]);
  for (const [follower, progress] of role.progress) {
    if (!isPresent(server, follower, progress)) continue;
    present.add(follower);
    if (progress.state !== 'replicate' || progress.diskPressure !== 'ok') return false;
    if (progress.matchIndex !== log.lastIndex || progress.commitIndexSent !== commitIndex) return false;
  }
  // A leader without a quorum has to step down.
  return isQuorum(configuration, (actor) => present.has(actor));
}

// The followers

/** Quiesces where nothing speaks against it, now that the leader asks for it; whether it has. */
export function agreesToQuiesce(server: ServerState, leader: ActorId, message: Heartbeat): boolean {
  const { role, log, durability } = server;
  if (!message.quiesce || server.settings.quiescence !== true || role.name !== 'follower') return false;
  const holdsAll = message.commitIndex === log.lastIndex && server.commitIndex === log.lastIndex;
  const isDurable = durability.durableIndex === log.lastIndex && durability.hardStateIsDurable;
  // The driver reports the loss of a leader once, and this one's was reported before.
  const isWatched = server.openLinks.has(leader) && !server.silentPeers.has(leader);
  if (!holdsAll || !isDurable || !isWatched) return false;
  role.quiescence = 'quiesced';
  return true;
}

/** This server is a follower that leaves it to the driver to miss the leader. */
export function reliesOnNode(server: ServerState): boolean {
  return (server.role.name === 'follower' && server.role.quiescence === 'quiesced') || server.followsSparsely;
}

/** A follower that has relied on the driver gives its leader an election time-out to be heard. */
export function wakeFollower(server: ServerState, role: FollowerRole): void {
  if (!reliesOnNode(server)) return;
  role.quiescence = 'waking';
  server.leaderHeardMs = server.nowMs;
  server.awaitLeader();
}

/** A command need not wake the leader, which may refuse it or look into it for long: so it is asked to speak. */
export function expectLeader(server: ServerState): void {
  const { role } = server;
  if (role.name !== 'follower' || role.quiescence !== 'quiesced') return;
  wakeFollower(server, role);
  askLeaderToSpeak(server, role);
}

/**
 * A member campaigns. Where that is the leader itself it leads no more; else it may only be that the candidate and the
 * leader don't hear each other.
 */
export function wakeByCampaign(server: ServerState, role: FollowerRole, candidate: ActorId): void {
  if (candidate === role.leader) {
    server.forgetLeader();
    return;
  }
  wakeFollower(server, role);
  askLeaderToSpeak(server, role);
}

/** An answer to no round: a leader that has quiesced takes it for a wish to hear it. */
export function askLeaderToSpeak(server: ServerState, role: FollowerRole): void {
  if (role.quiescence !== 'waking' || role.leader === undefined) return;
  server.send(role.leader, { type: 'heartbeat-result', term: server.term, round: 0, quiesced: false });
}

// Both

export function isQuiesced({ role }: ServerState): boolean {
  return role.name === 'leader'
    ? role.quiescence.name === 'quiesced'
    : role.name === 'follower' && role.quiescence === 'quiesced';
}

/**
 * The peers that a server relies on, or that rely on it, while heartbeats are sparse or none. A follower that is
 * waking may follow a leader that is still quiesced.
 */
export function watchedPeers(server: ServerState): ActorId[] {
  const { role } = server;
  if (role.name === 'leader') return isQuiesced(server) || wasSparse(server, role) ? [...role.progress.keys()] : [];
  return role.name === 'follower' && role.leader !== undefined && hearsSeldom(role) ? [role.leader] : [];
}

/** The follower's leader may have quiesced, or sends sparse heartbeats. */
export function hearsSeldom(role: FollowerRole): boolean {
  return role.quiescence !== 'awake' || role.isSparse === true;
}

/** The driver has heard nothing of a peer's node for an election time-out, or something again. */
export function peerPresenceChanged(server: ServerState, peer: ActorId, state: 'present' | 'silent'): void {
  const { role, settings, nowMs } = server;
  if (state === 'present') {
    // It may lack what came up meanwhile.
    if (server.silentPeers.delete(peer) && role.name === 'leader') wakeLeader(server, role);
    return;
  }
  server.silentPeers.add(peer);
  if (role.name === 'leader') {
    const progress = role.progress.get(peer);
    if (progress === undefined) return;
    followerLost(server, role, peer);
    progress.lastHeardMs = Math.min(progress.lastHeardMs, nowMs - settings.electionTimeoutMs);
  } else if (role.name === 'follower' && role.leader === peer && hearsSeldom(role)) {
    const plannedMs = role.quiescence !== 'quiesced' ? server.electionDeadlineMs : Number.POSITIVE_INFINITY;
    role.quiescence = 'waking';
    // The driver has waited for it already; many groups rely on the node, and must not all campaign at once.
    server.leaderHeardMs = nowMs - settings.electionTimeoutMs;
    server.resetElectionDeadline(0, settings.electionTimeoutMs);
    server.electionDeadlineMs = Math.min(server.electionDeadlineMs, plannedMs);
    askLeaderToSpeak(server, role);
  }
}
