import { type ActorId, LIMITS, type LogIndex, logIndex } from '../base/index.ts';
import { COMMIT_NOTICE, sendHeartbeat } from './heartbeats.ts';
import { isPresentQuorum } from './quiescence.ts';
import { committedIndex, isQuorum } from './quorum.ts';
import type { LeaderRole, ServerState, WaitingRead } from './server-state.ts';

/*
 * A read is confirmed once a quorum has been in the leader's term after the read began (dissertation, section 6.4). No
 * clock is trusted. The leader asks only the voters that confirmed the last round first, and the others if those are
 * late. Such a round neither wakes a quiesced group nor postpones the regular heartbeats.
 */

/** Confirms a read from `from`. If too many are queued, the read is dropped and its server retries. */
export function addRead(server: ServerState, role: LeaderRole, from: ActorId, requestId: number): void {
  const index = server.commitIndex >= role.noopIndex ? server.commitIndex : undefined;
  // A follower sends its request after the read began, and in this term, so the request is its own confirmation.
  if (index !== undefined && isQuorum(server.configuration, (actor) => actor === server.self || actor === from)) {
    respond(server, role, { from, requestId }, index);
  } else if (role.reads.length < LIMITS.pendingReadIndexes) {
    role.reads.push({ from, requestId, index, round: role.round + 1 });
    if (role.confirmed.round === role.round) startReadRound(server, role);
  }
}

/** Responds to the reads whose round a quorum has acknowledged, and starts a round for the others. */
export function confirmReads(server: ServerState, role: LeaderRole): void {
  const round = committedIndex(server.configuration, (actor) =>
    logIndex(actor === server.self ? role.round : (role.progress.get(actor)?.confirmedRound ?? 0)),
  );
  if (round > role.confirmed.round)
    role.confirmed = { round, by: server.votingFollowers(({ confirmedRound }) => confirmedRound >= round) };
  // Reads queue in the order of their rounds, and all get their index at once.
  let confirmed = 0;
  for (const read of role.reads) {
    if (read.index === undefined || read.round > round) break;
    respond(server, role, read, read.index);
    confirmed++;
  }
  role.reads.splice(0, confirmed);
  if (round < role.round) return;
  role.readRound = undefined;
  if ((role.reads.at(-1)?.round ?? 0) > round) startReadRound(server, role);
}

/** Sends the current round to the followers that have not been asked yet. */
export function widenReadRound(server: ServerState, role: LeaderRole, asked: readonly ActorId[]): void {
  role.readRound = { asked: 'all', dueMs: server.nowMs + server.settings.heartbeatIntervalMs };
  for (const follower of role.progress.keys())
    if (!asked.includes(follower)) sendHeartbeat(server, role, follower, role.round);
}

function startReadRound(server: ServerState, role: LeaderRole): void {
  const asked = role.confirmed.by;
  role.round++;
  if (asked.length > 0 && isPresentQuorum(server, asked)) {
    role.readRound = { asked, dueMs: server.nowMs + LIMITS.readFallbackMs };
    for (const follower of asked) sendHeartbeat(server, role, follower, role.round);
  } else {
    widenReadRound(server, role, []);
    // The only voter needs no response.
    confirmReads(server, role);
  }
}

function respond(
  server: ServerState,
  role: LeaderRole,
  { from, requestId }: Pick<WaitingRead, 'from' | 'requestId'>,
  index: LogIndex,
): void {
  if (from === server.self) server.output.reads.push({ requestId, index });
  const progress = role.progress.get(from);
  // A removed server receives no more entries, and would wait for the index forever.
  if (progress === undefined) return;
  progress.readIndex = index;
  // The follower needs the commit index. It has also started its election timer, which it may now stop again.
  sendHeartbeat(server, role, from, COMMIT_NOTICE);
  server.send(from, { type: 'read-index-response', term: server.term, requestId, index });
}
