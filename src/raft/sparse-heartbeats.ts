import { type ActorId, LIMITS } from '../base/index.ts';
import { isVoter } from './configuration.ts';
import { isQuorum } from './quorum.ts';
import type { LeaderRole, ServerState } from './server-state.ts';

/*
 * A node with hundreds of awake Raft groups would spend more on heartbeats than on entries, and would lose leaders
 * whenever it fell behind. It therefore sends each group's heartbeat only once per election timeout, marked `sparse`.
 * Both sides then rely on the driver to report silent nodes, as quiesced groups do (quiescence.ts). This follows
 * CockroachDB's store liveness. While the other node is alive, a server waits several election timeouts for its
 * replica. Safety is not affected.
 */

/**
 * Whether the round that starts now is sparse. It is not if there is a learner, whose replica may not exist yet, or if
 * the leader is leaving, because it will go silent while its node stays alive.
 */
export function isSparse({ self, settings, configuration, awakeGroups }: ServerState): boolean {
  const isCrowded = awakeGroups > (settings.sparseAbove ?? LIMITS.awakeGroups);
  return isCrowded && configuration.learners.length === 0 && isVoter(configuration, self);
}

/** Whether the leader sent a sparse round recently, so that the followers' responses may be equally old. */
export function wasSparse({ nowMs, settings }: ServerState, { sparseRoundMs }: LeaderRole): boolean {
  return nowMs - sparseRoundMs < LIMITS.missedSparseHeartbeats * settings.electionTimeoutMs;
}

/** Whether a follower has responded as recently as the heartbeat interval allows. */
export function isResponsive(server: ServerState, role: LeaderRole, follower: ActorId): boolean {
  const timeouts = wasSparse(server, role) && isTrusted(server, role, follower) ? LIMITS.missedSparseHeartbeats : 1;
  const heardMs = role.progress.get(follower)?.lastHeardMs ?? Number.NEGATIVE_INFINITY;
  return heardMs > server.nowMs - timeouts * server.settings.electionTimeoutMs;
}

/** Suspects that a follower on a live node is missing heartbeats, and gives it one election timeout to respond. */
export function suspectFollower(server: ServerState, role: LeaderRole, follower: ActorId): void {
  const progress = role.progress.get(follower);
  if (progress === undefined || !wasSparse(server, role) || !isTrusted(server, role, follower)) return;
  if (isResponsive(server, role, follower)) progress.lastHeardMs = server.nowMs;
  progress.isSuspected = true;
}

/**
 * Whether the followers that are neither silent nor suspected of missing heartbeats form a quorum with this leader. If
 * not, the leader checks its quorum at the normal interval.
 */
export function trustsQuorum(server: ServerState, role: LeaderRole): boolean {
  return isQuorum(server.configuration, (actor) => actor === server.self || isTrusted(server, role, actor));
}

function isTrusted(server: ServerState, role: LeaderRole, follower: ActorId): boolean {
  return !server.silentPeers.has(follower) && role.progress.get(follower)?.isSuspected === false;
}
