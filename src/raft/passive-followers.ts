import { type ActorId, LIMITS } from '../base/index.ts';
import { lacksCommit } from './heartbeats.ts';
import type { Append } from './messages.ts';
import type { Progress } from './progress.ts';
import { isPresentQuorum } from './quiescence.ts';
import type { LeaderRole, ServerState } from './server-state.ts';

/*
 * A follower is passive if it gets a steady flow of entries that nobody on its node waits for. It reports this with its
 * acknowledgements. The leader then sends it no commit notices, because the next append or heartbeat carries the commit
 * index. If the quorum does not need the follower, it also gets its entries in batches. Both only delay messages, so
 * safety is not affected.
 */

// Follower

export function isPassive(server: ServerState): boolean {
  return server.nowMs >= server.activeUntilMs;
}

export function stayActive(server: ServerState): void {
  const { passiveAfterMs, electionTimeoutMs } = server.settings;
  server.activeUntilMs = server.nowMs + (passiveAfterMs ?? electionTimeoutMs);
}

/** After a pause, another append is unlikely to follow soon. A follower that is catching up must not be delayed. */
export function observeAppend(server: ServerState, { previousIndex, entries, commitIndex }: Append): void {
  const followsPause = server.nowMs - server.appendHeardMs > server.settings.electionTimeoutMs / 2;
  if (followsPause || commitIndex > previousIndex + entries.length) stayActive(server);
  server.appendHeardMs = server.nowMs;
}

// Leader

export function needsCommitNotice(server: ServerState, role: LeaderRole, progress: Progress): boolean {
  return !mayWait(role, progress) && lacksCommit(server, progress);
}

/**
 * Whether to hold back a follower's next entries until the batch is due. If a follower of the last quorum stalls, the
 * batch is sent early and commits them, and its receiver takes the place in the quorum.
 */
export function holdsForBatch(server: ServerState, role: LeaderRole, to: ActorId, progress: Progress): boolean {
  const { batch, awaitedCommit, committedBy } = role;
  if (!mayWait(role, progress) || progress.nextIndex <= batch.releasedIndex || role.transfer !== undefined)
    return false;
  if (committedBy.includes(to) || !isPresentQuorum(server, committedBy)) return false;
  const delayMs = Math.min(LIMITS.followerBatchMs, server.settings.heartbeatIntervalMs / 2);
  batch.dueMs = Math.min(batch.dueMs, server.nowMs + delayMs);
  if (awaitedCommit.index <= server.commitIndex) {
    awaitedCommit.index = server.log.lastIndex;
    awaitedCommit.dueMs = server.nowMs + LIMITS.commitFallbackMs;
  }
  return true;
}

export function batchDueMs(server: ServerState, { batch, awaitedCommit }: LeaderRole): number {
  return awaitedCommit.index > server.commitIndex ? Math.min(batch.dueMs, awaitedCommit.dueMs) : batch.dueMs;
}

export function releaseBatch(server: ServerState, { batch, awaitedCommit }: LeaderRole): void {
  awaitedCommit.index = server.commitIndex;
  batch.releasedIndex = server.log.lastIndex;
  batch.dueMs = Number.POSITIVE_INFINITY;
}

/** Sparse heartbeats are too rare to carry the commit index, and the messages of so many groups share frames anyway. */
function mayWait(role: LeaderRole, progress: Progress): boolean {
  return progress.isPassive && !role.fullRound.isSparse;
}
