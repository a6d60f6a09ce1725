import type { ActorId } from '../base/index.ts';
import { isJoint, isVoter, membersOf } from './configuration.ts';
import type { Heartbeat, HeartbeatResult, Message } from './messages.ts';
import type { Progress } from './progress.ts';
import { isQuorum } from './quorum.ts';
import type { FollowerRole, LeaderRole, ServerState } from './server-state.ts';
import { suspectFollower, trustsQuorum, wasSparse } from './sparse-heartbeats.ts';

/*
 * An idle Raft group quiesces: it stops its heartbeats and election timers. This follows CockroachDB's quiescence and
 * TiKV's hibernation, except that the leader quiesces only after every reachable follower has agreed. It wakes when a
 * follower returns or the quorum is lost.
 *
 * The leader sets `quiesce` on a heartbeat round once each of those followers has the whole log, and that log is
 * committed. A follower that agrees stops its election timer and replies. If a request or reply is lost, the leader
 * stays awake and its next heartbeat wakes the followers. A delayed reply names an old round. A delayed request either
 * no longer matches the log or is followed by a heartbeat.
 *
 * A quiesced server relies on the driver, which monitors nodes instead of Raft groups and reports silent nodes
 * (`RaftCore.peerPresence`) and link changes. Any input except a read wakes the server.
 *
 * A campaigning member wakes the leader if it can reach it. Otherwise a follower rejects its pre-vote and asks the
 * leader for a heartbeat. A former leader sends none, so that follower times out one election timeout later. Quiescence
 * does not affect safety: votes, commits and reads follow the usual rules.
 *
 * docs/internals/multi-raft.md lists further failure cases.
 */

const AWAKE = { name: 'awake' } as const;
const QUIESCED = { name: 'quiesced' } as const;

// Leader

/** Called before a regular heartbeat round. If the Raft group is idle, that round asks the followers to quiesce. */
export function considerQuiescing(server: ServerState, role: LeaderRole): void {
  role.quiescence = isIdle(server, role) ? { name: 'asking', round: role.round + 1, agreed: new Set() } : AWAKE;
}

/** Whether the current round asks the followers to quiesce. Any other regular round wakes them. */
export function asksToQuiesce(role: LeaderRole): boolean {
  return role.quiescence.name === 'asking' && role.quiescence.round === role.round;
}

/** Records a follower's agreement to quiesce. A later refusal or request for a heartbeat withdraws it. */
export function handleQuiesceResponse(
  server: ServerState,
  role: LeaderRole,
  from: ActorId,
  answer: HeartbeatResult,
): void {
  const { quiescence } = role;
  if (quiescence.name !== 'asking') return;
  // Later rounds were started for reads, and repeat the request.
  const isCurrent = answer.round >= quiescence.round;
  if (!answer.quiesced && (isCurrent || answer.round === 0)) quiescence.agreed.delete(from);
  if (!answer.quiesced || !isCurrent) return;
  quiescence.agreed.add(from);
  quiesceOnceAgreed(server, role);
}

/** Quiesces if all reachable followers have agreed and no work has arrived since the request. */
export function quiesceOnceAgreed(server: ServerState, role: LeaderRole): void {
  const { quiescence } = role;
  if (quiescence.name !== 'asking') return;
  const allAgreed = [...role.progress].every(
    ([follower, progress]) => quiescence.agreed.has(follower) || !isPresent(server, follower, progress),
  );
  if (allAgreed && isIdle(server, role)) role.quiescence = QUIESCED;
}

/** Whether the follower's link is open and its node is not silent. */
function isPresent(server: ServerState, follower: ActorId, progress: Progress): boolean {
  return progress.linkOpen && !server.silentPeers.has(follower);
}

/** Whether the leader forms a quorum with those of `followers` that are present. */
export function isPresentQuorum(server: ServerState, followers: readonly ActorId[]): boolean {
  const { self, configuration, openLinks, silentPeers } = server;
  return isQuorum(
    configuration,
    (actor) => actor === self || (followers.includes(actor) && openLinks.has(actor) && !silentPeers.has(actor)),
  );
}

/**
 * Called before a follower is marked as lost. A quiesced leader stays quiesced if the others still form a quorum,
 * because otherwise all Raft groups on the node would wake at once.
 */
export function followerLost(server: ServerState, role: LeaderRole, lost: ActorId): void {
  const remains = (actor: ActorId): boolean => {
    const progress = role.progress.get(actor);
    return actor === server.self || (actor !== lost && progress !== undefined && isPresent(server, actor, progress));
  };
  if (!isQuorum(server.configuration, remains)) wakeLeader(server, role);
  suspectFollower(server, role, lost);
  if (!trustsQuorum(server, role)) role.heartbeatDueMs = Math.min(role.heartbeatDueMs, nextHeartbeatMs(server));
}

/** Resumes heartbeats. Reachable followers count as just seen, since they had no reason to respond while quiesced. */
export function wakeLeader(server: ServerState, role: LeaderRole): void {
  if (role.quiescence.name === 'quiesced') {
    for (const [follower, progress] of role.progress)
      if (isPresent(server, follower, progress)) progress.lastHeardMs = server.nowMs;
    role.heartbeatDueMs = nextHeartbeatMs(server);
  }
  role.quiescence = AWAKE;
}

/** Every message wakes the leader, except a read, a reply that confirms quiescence and a late vote response. */
export function wakesLeader({ term }: ServerState, message: Message): boolean {
  if (message.type === 'heartbeat-result') return !message.quiesced || message.diskPressure !== undefined;
  return message.type === 'read-index-request' ? message.term !== term : message.type !== 'vote-response';
}

/** Aligns heartbeats across Raft groups, so that those for one node share a frame. */
export function nextHeartbeatMs({ nowMs, settings }: ServerState, isSparse = false): number {
  const intervalMs = isSparse ? settings.electionTimeoutMs : settings.heartbeatIntervalMs;
  return (Math.floor(nowMs / intervalMs) + 1) * intervalMs;
}

function isIdle(server: ServerState, role: LeaderRole): boolean {
  const { settings, log, commitIndex, configuration, durability } = server;
  if (settings.quiescence !== true || role.transfer !== undefined) return false;
  // Stay awake, because heartbeat responses show when a follower can take over.
  if (!server.isFitToLead) return false;
  if (commitIndex < role.noopIndex || commitIndex !== log.lastIndex || durability.durableIndex !== log.lastIndex)
    return false;
  // Stay awake during a membership change: a learner is waiting for promotion, and a leader that is not a voter is
  // about to leave.
  if (isJoint(configuration) || configuration.learners.length > 0 || !isVoter(configuration, server.self)) return false;
  if (role.progress.size !== membersOf(configuration).length - 1) return false;
  const present = new Set([server.self]);
  for (const [follower, progress] of role.progress) {
    if (!isPresent(server, follower, progress)) continue;
    present.add(follower);
    if (progress.state !== 'replicate' || progress.diskPressure !== 'ok') return false;
    if (progress.matchIndex !== log.lastIndex) return false;
  }
  // A leader without a quorum has to step down.
  return isQuorum(configuration, (actor) => present.has(actor));
}

// Followers

/** Quiesces if the leader requests it and this follower is fully caught up. Returns whether it did. */
export function agreesToQuiesce(server: ServerState, leader: ActorId, message: Heartbeat): boolean {
  const { role, log, durability } = server;
  if (!message.quiesce || server.settings.quiescence !== true || role.name !== 'follower') return false;
  const holdsAll = message.commitIndex === log.lastIndex && server.commitIndex === log.lastIndex;
  const isDurable = durability.durableIndex === log.lastIndex && durability.hardStateIsDurable;
  // The driver reports a lost leader only once, so do not quiesce if it has already done so.
  const isWatched = server.openLinks.has(leader) && !server.silentPeers.has(leader);
  if (!holdsAll || !isDurable || !isWatched) return false;
  role.quiescence = 'quiesced';
  return true;
}

/** Whether this is a follower that relies on the driver to detect a leader failure. */
export function reliesOnNode(server: ServerState): boolean {
  return (server.role.name === 'follower' && server.role.quiescence === 'quiesced') || server.followsSparsely;
}

/** Restarts the election timer of a follower that was relying on the driver. */
export function wakeFollower(server: ServerState, role: FollowerRole): void {
  if (!reliesOnNode(server)) return;
  role.quiescence = 'waking';
  server.leaderHeardMs = server.nowMs;
  server.awaitLeader();
}

/** Wakes a follower and requests a heartbeat. A forwarded command may be rejected or slow, and not wake the leader. */
export function expectLeader(server: ServerState): void {
  const { role } = server;
  if (role.name !== 'follower' || role.quiescence !== 'quiesced') return;
  wakeFollower(server, role);
  requestHeartbeat(server, role);
}

/**
 * Handles another member's campaign. If the candidate was the leader, it has stepped down. Otherwise the candidate may
 * merely be partitioned from the leader.
 */
export function wakeByCampaign(server: ServerState, role: FollowerRole, candidate: ActorId): void {
  if (candidate === role.leader) {
    server.forgetLeader();
    return;
  }
  wakeFollower(server, role);
  requestHeartbeat(server, role);
}

/** Sends a heartbeat result for round 0, which a quiesced leader treats as a request for a heartbeat. */
export function requestHeartbeat(server: ServerState, role: FollowerRole): void {
  if (role.quiescence !== 'waking' || role.leader === undefined) return;
  server.send(role.leader, { type: 'heartbeat-result', term: server.term, round: 0, quiesced: false });
}

// Leader and followers

export function isQuiesced({ role }: ServerState): boolean {
  return role.name === 'leader'
    ? role.quiescence.name === 'quiesced'
    : role.name === 'follower' && role.quiescence === 'quiesced';
}

/**
 * Returns the peers that this server relies on, or that rely on it, while heartbeats are sparse or stopped. A waking
 * follower's leader may still be quiesced.
 */
export function watchedPeers(server: ServerState): ActorId[] {
  const { role } = server;
  if (role.name === 'leader') return isQuiesced(server) || wasSparse(server, role) ? [...role.progress.keys()] : [];
  return role.name === 'follower' && role.leader !== undefined && expectsFewHeartbeats(role) ? [role.leader] : [];
}

/** Whether the follower's leader may be quiesced or sends sparse heartbeats. */
export function expectsFewHeartbeats(role: FollowerRole): boolean {
  return role.quiescence !== 'awake' || role.isSparse === true;
}

/** Handles the driver's report that a peer's node has been silent for an election timeout, or is back. */
export function peerPresenceChanged(server: ServerState, peer: ActorId, state: 'present' | 'silent'): void {
  const { role, settings, nowMs } = server;
  if (state === 'present') {
    // The peer may have missed entries.
    if (server.silentPeers.delete(peer) && role.name === 'leader') wakeLeader(server, role);
    return;
  }
  server.silentPeers.add(peer);
  if (role.name === 'leader') {
    const progress = role.progress.get(peer);
    if (progress === undefined) return;
    followerLost(server, role, peer);
    progress.lastHeardMs = Math.min(progress.lastHeardMs, nowMs - settings.electionTimeoutMs);
  } else if (role.name === 'follower' && role.leader === peer && expectsFewHeartbeats(role)) {
    const plannedMs = role.quiescence !== 'quiesced' ? server.electionDeadlineMs : Number.POSITIVE_INFINITY;
    role.quiescence = 'waking';
    // The driver has already waited one timeout. Add only jitter, so that the node's groups do not all campaign at
    // once.
    server.leaderHeardMs = nowMs - settings.electionTimeoutMs;
    server.resetElectionDeadline(0, settings.electionTimeoutMs);
    server.electionDeadlineMs = Math.min(server.electionDeadlineMs, plannedMs);
    requestHeartbeat(server, role);
  }
}
