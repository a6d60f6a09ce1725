import { type ActorId, LIMITS } from '../base/index.js';
import { isVoter } from './configuration.js';
import { isQuorum } from './quorum.js';
import type { LeaderRole, ServerState } from './server-state.js';

/*
 * A node with hundreds of groups awake would spend more on their heartbeats than on their entries, and would lose
 * leaders whenever it falls behind with them. So it sends the heartbeats of each only once per election time-out, and
 * says so in them. Both sides then rely on the driver to report a node that falls silent, as quiesced groups do
 * (quiescence.ts); CockroachDB's store liveness is the model. While the other node is heard, a server waits several
 * election time-outs for its replica there. Nothing here bears on safety.
 */

/**
 * Whether the round that begins now is sparse. A learner is asked more often: its replica may not be made yet. A leader
 * that leaves the group will fall silent although its node does not.
 */
export function isSparse({ self, settings, configuration, awakeGroups }: ServerState): boolean {
  const isCrowded = awakeGroups > (settings.sparseAbove ?? LIMITS.awakeGroups);
  return isCrowded && configuration.learners.length === 0 && isVoter(configuration, self);
}

/** The leader has sent a sparse round lately, and answers may be as old. */
export function wasSparse({ nowMs, settings }: ServerState, { sparseRoundMs }: LeaderRole): boolean {
  return nowMs - sparseRoundMs < LIMITS.missedSparseHeartbeats * settings.electionTimeoutMs;
}

/** Whether a follower has answered its leader as lately as can be expected. */
export function isAnswering(server: ServerState, role: LeaderRole, follower: ActorId): boolean {
  const timeouts = wasSparse(server, role) && isTrusted(server, role, follower) ? LIMITS.missedSparseHeartbeats : 1;
  const heardMs = role.progress.get(follower)?.lastHeardMs ?? Number.NEGATIVE_INFINITY;
  return heardMs > server.nowMs - timeouts * server.settings.electionTimeoutMs;
}

/** A follower may not hear its leader, although its node is heard: it has one election time-out to answer a round. */
export function doubt(server: ServerState, role: LeaderRole, follower: ActorId): void {
  const progress = role.progress.get(follower);
  if (progress === undefined || !wasSparse(server, role) || !isTrusted(server, role, follower)) return;
  if (isAnswering(server, role, follower)) progress.lastHeardMs = server.nowMs;
  progress.isDoubted = true;
}

/** Without such a quorum the leader may soon have to step down, and looks into that at the usual pace. */
export function trustsQuorum(server: ServerState, role: LeaderRole): boolean {
  return isQuorum(server.configuration, (actor) => actor === server.self || isTrusted(server, role, actor));
}

function isTrusted(server: ServerState, role: LeaderRole, follower: ActorId): boolean {
  return !server.silentPeers.has(follower) && role.progress.get(follower)?.isDoubted === false;
}
