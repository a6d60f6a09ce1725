import { type ActorId, type LogIndex, logIndex } from '../base/index.ts';
import type { Heartbeat } from './messages.ts';
import type { Progress } from './progress.ts';
import type { LeaderRole, ServerState } from './server-state.ts';
import { isSparse, wasSparse } from './sparse-heartbeats.ts';

/** The round of a heartbeat that only carries the commit index, and needs no response. */
export const COMMIT_NOTICE = 0;

/** Sends a heartbeat that repeats the leader's current mode, so that it leaves a quiesced follower quiesced. */
export function sendHeartbeat(server: ServerState, role: LeaderRole, to: ActorId, round: number): void {
  const progress = role.progress.get(to);
  if (progress === undefined) return;
  const commitIndex = commitIndexFor(server, progress);
  const quiesce = role.quiescence.name !== 'awake';
  const heartbeat: Heartbeat = { type: 'heartbeat', term: server.term, commitIndex, round, quiesce };
  progress.commitIndexSent = commitIndex;
  server.send(to, round !== COMMIT_NOTICE && role.fullRound.isSparse ? { sparse: true, ...heartbeat } : heartbeat);
}

/** Whether a connected follower has an entry that it does not yet know to be committed. */
export function lacksCommit(server: ServerState, progress: Progress): boolean {
  return progress.linkOpen && commitIndexFor(server, progress) > progress.commitIndexSent;
}

/**
 * Returns the time until which appends replace heartbeats. Only acknowledged appends count, because they use another
 * connection, which may be congested. One round per election timeout remains, since it reports the followers' disks and
 * reveals a rollback.
 */
export function heartbeatsCoveredUntilMs(server: ServerState, role: LeaderRole): number {
  const { heartbeatIntervalMs, electionTimeoutMs } = server.settings;
  if (!server.isFitToLead || isSparse(server) || wasSparse(server, role)) return 0;
  // Reads wait for a lost round until it is repeated.
  if (role.confirmed.round < role.round && role.readRound === undefined) return 0;
  let sentMs = Number.POSITIVE_INFINITY;
  for (const progress of role.progress.values()) {
    if (!progress.linkOpen) continue;
    if (progress.diskPressure !== 'ok' || progress.confirmedRound === 0) return 0;
    sentMs = Math.min(sentMs, progress.acknowledgedSentMs);
  }
  if (sentMs === Number.POSITIVE_INFINITY) return 0;
  return Math.min(sentMs + heartbeatIntervalMs, role.fullRound.startedMs + electionTimeoutMs);
}

function commitIndexFor(server: ServerState, progress: Progress): LogIndex {
  return logIndex(Math.min(progress.matchIndex, server.commitIndex));
}
