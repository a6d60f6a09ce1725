import { type ActorId, LIMITS } from '../base/index.js';
import type { LeaderRole, ServerState } from './server-state.js';

/*
 * A node with hundreds of groups awake would spend more on their heartbeats than on their entries, and would lose
 * leaders whenever it falls behind with them. So it sends the heartbeats of each only once per election time-out, and
 * says so in them. Both sides then rely on the driver to report a node that falls silent, as quiesced groups do
 * (quiescence.ts); CockroachDB's store liveness is the model. While the other node is heard, a server waits several
 * election time-outs for its replica there. Nothing here bears on safety.
 */

/** So many sparse heartbeats may be missed while their node is heard. */
const MISSED_MAX = 5;

/** Whether the round that begins now is sparse. A learner is asked more often: its replica may not be made yet. */
export function isSparse({ settings, configuration, countAwakeGroups }: ServerState): boolean {
  return countAwakeGroups() > (settings.sparseAbove ?? LIMITS.awakeGroups) && configuration.learners.length === 0;
}

/** The leader has sent a sparse round lately, and answers may be as old. */
export function wasSparse({ nowMs, settings }: ServerState, { sparseRoundMs }: LeaderRole): boolean {
  return nowMs - sparseRoundMs < MISSED_MAX * settings.electionTimeoutMs;
}

/** Whether a follower has answered its leader as lately as can be expected. */
export function isAnswering(server: ServerState, role: LeaderRole, follower: ActorId): boolean {
  const timeouts = wasSparse(server, role) && !server.silentPeers.has(follower) ? MISSED_MAX : 1;
  const heardMs = role.progress.get(follower)?.lastHeardMs ?? Number.NEGATIVE_INFINITY;
  return heardMs > server.nowMs - timeouts * server.settings.electionTimeoutMs;
}

/** This server is a follower that is awake, gets sparse heartbeats, and hears the node that they come from. */
export function followsSparsely({ role, silentPeers }: ServerState): boolean {
  if (role.name !== 'follower' || role.leader === undefined) return false;
  return role.isSparse === true && role.quiescence === 'awake' && !silentPeers.has(role.leader);
}

/** How long this server waits for a word of its leader. */
export function leaderTimeoutMs(server: ServerState): number {
  return (followsSparsely(server) ? MISSED_MAX : 1) * server.settings.electionTimeoutMs;
}
