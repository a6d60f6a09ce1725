import { type ActorId, assert, FlotillaError, type LogIndex, logIndex, term } from '../base/index.ts';
import type { IndexedConfiguration } from './configuration.ts';
import { acceptedEntries, reportedPressure } from './disk-pressure.ts';
import type { Append, AppendResult, EntryInfo, Heartbeat, SnapshotChunk } from './messages.ts';
import { isPassive, observeAppend, stayActive } from './passive-followers.ts';
import { agreesToQuiesce, isQuiesced, reliesOnNode } from './quiescence.ts';
import type { ServerState } from './server-state.ts';
import type { TermStart } from './term-index.ts';

/** Handles AppendEntries (dissertation, figure 3.1). The message's term must equal this server's. */
export function handleAppend(server: ServerState, from: ActorId, message: Append): void {
  followLeader(server, from);
  if (server.isCopying) return;
  observeAppend(server, message);
  const { log } = server;
  if (message.previousIndex < log.beginIndex) {
    // Entries before the start of the log are committed, so they match every leader's log.
    acknowledge(server, from, true);
    return;
  }
  if (!log.matches(message.previousIndex, message.previousTerm)) {
    rejectAppend(server, from, message);
    return;
  }
  const entries = acceptedEntries(server, from, message);
  appendMissing(server, entries);
  const lastMatched = logIndex(message.previousIndex + entries.length);
  if (lastMatched > server.matchedIndex) server.matchedIndex = lastMatched;
  advanceCommit(server, logIndex(Math.min(message.commitIndex, lastMatched)));
  acknowledge(server, from, true);
}

function rejectAppend(server: ServerState, leader: ActorId, message: Append): void {
  assert(
    message.previousIndex > server.commitIndex,
    `the leader's log differs at ${message.previousIndex}, which is committed here`,
  );
  const hintIndex = server.log.lastIndexAtMost(message.previousIndex, message.previousTerm);
  server.send(leader, {
    type: 'append-result',
    term: server.term,
    accepted: false,
    index: message.previousIndex,
    hintIndex,
    hintTerm: server.log.termOrZero(hintIndex),
  });
}

/**
 * Keeps matching entries, so that a delayed duplicate cannot truncate later ones. Only a conflicting entry and its
 * successors are removed.
 */
function appendMissing(server: ServerState, entries: readonly EntryInfo[]): void {
  const { log } = server;
  for (const entry of entries) {
    if (log.matches(entry.index, entry.term)) continue;
    if (entry.index <= log.lastIndex) truncateAfter(server, logIndex(entry.index - 1));
    server.output.acceptedFrom ??= entry.index;
    log.append(entry.index, entry.term);
    if (entry.configuration !== undefined)
      server.configurations.append({ index: entry.index, configuration: entry.configuration });
  }
}

function truncateAfter(server: ServerState, index: LogIndex): void {
  assert(index >= server.commitIndex, `entry ${index + 1} is committed and can't be replaced`);
  server.log.truncateAfter(index);
  server.configurations.truncateAfter(index);
  server.durability.truncatedAfter(index);
}

/** Handles InstallSnapshot (section 5.2). The message's term must equal this server's. */
export function handleSnapshotChunk(server: ServerState, from: ActorId, message: SnapshotChunk): void {
  followLeader(server, from);
  if (server.isCopying) return;
  if (server.log.matches(message.index, message.indexTerm) || message.index <= server.commitIndex) {
    // The log already covers the snapshot, so keep it and the entries that follow.
    server.matchedIndex = logIndex(Math.max(server.matchedIndex, message.index));
    advanceCommit(server, message.index);
    acknowledge(server, from, true);
  } else {
    server.output.snapshotChunk = { from, message };
  }
}

/**
 * Replaces the log with a complete snapshot whose last entry the log does not contain. Must be called in the turn that
 * processed the last chunk.
 */
export function installSnapshot(server: ServerState, begin: TermStart, configuration: IndexedConfiguration): void {
  assert(server.role.name === 'follower', 'only a follower can install a snapshot');
  assert(
    begin.index > server.commitIndex,
    `snapshot index ${begin.index} must be above commit index ${server.commitIndex}`,
  );
  assert(configuration.index <= begin.index, 'the configuration index is above the snapshot index');
  server.durability.replacedBy(begin.index, server.commitIndex);
  server.log.replaceWith(begin);
  server.configurations.replaceWith(configuration);
  server.commitIndex = begin.index;
  server.matchedIndex = begin.index;
}

/** Committed entries that continue a log. */
export interface CommittedEntries {
  readonly termStarts: readonly TermStart[];
  readonly configurations: readonly IndexedConfiguration[];
  readonly lastIndex: LogIndex;
}

/**
 * Appends entries that the driver has copied from any member and made durable. A leader of this or an earlier term must
 * have reported them as committed, so they match the current leader's log.
 */
export function appendCommitted(server: ServerState, entries: CommittedEntries): void {
  const { log } = server;
  const { termStarts, configurations, lastIndex } = entries;
  assert(server.role.name !== 'leader', 'a leader has all committed entries');
  assert(server.commitIndex === log.lastIndex, 'committed entries must follow a committed log');
  server.durability.extendedTo(lastIndex);
  log.extend(termStarts, lastIndex);
  for (const configuration of configurations) server.configurations.append(configuration);
  server.commitIndex = lastIndex;
  server.matchedIndex = lastIndex;
  acknowledgeDurable(server);
}

/** Throws ROLLED_BACK if the heartbeat proves that this server has lost entries. It must not be used afterwards. */
export function handleHeartbeat(server: ServerState, from: ActorId, message: Heartbeat): void {
  // The heartbeat may have been delayed, so a quiesced leader must be notified that this server has woken.
  const wasQuiesced = isQuiesced(server);
  followLeader(server, from);
  if (message.round > 0) recordHeartbeatMode(server, message.sparse === true);
  // A delayed heartbeat may refer to the log that this server deleted when it last left the Raft group.
  const commitIndex = server.isBehindDeletedLog(server.log)
    ? logIndex(Math.min(message.commitIndex, server.matchedIndex))
    : message.commitIndex;
  // The leader sends only indexes that this server has acknowledged. If one is missing, acknowledged data was lost and
  // this server's votes cannot be trusted.
  if (commitIndex > server.acknowledgedAtMost)
    throw new FlotillaError(
      'ROLLED_BACK',
      `entry ${commitIndex} was acknowledged here, but the entries after ${server.acknowledgedAtMost} are lost: this ` +
        "node's disk was rolled back, for example to a volume snapshot, so it must resync from its peers",
    );
  advanceCommit(server, commitIndex);
  const quiesced = agreesToQuiesce(server, from, message);
  if (message.round > 0 || wasQuiesced)
    server.send(from, {
      type: 'heartbeat-result',
      term: server.term,
      round: message.round,
      quiesced,
      ...reportedPressure(server),
    });
}

function recordHeartbeatMode(server: ServerState, isSparse: boolean): void {
  const { role } = server;
  if (role.name !== 'follower' || (role.isSparse ?? false) === isSparse) return;
  role.isSparse = isSparse;
  server.awaitLeader();
}

/** Acknowledges entries that have become durable since the last acknowledgement. */
export function acknowledgeDurable(server: ServerState): void {
  if (server.role.name === 'follower' && server.role.leader !== undefined)
    acknowledge(server, server.role.leader, false);
}

/**
 * Acknowledges only entries that are durable and match the leader's log. If `isRequested` is set, this responds even
 * without progress, unless a write in progress will trigger a response.
 */
export function acknowledge(server: ServerState, leader: ActorId, isRequested: boolean): void {
  const index = logIndex(Math.min(server.durability.durableIndex, server.matchedIndex));
  const isAllDurable = index === server.matchedIndex;
  if (index <= server.acknowledgedIndex && !(isRequested && isAllDurable)) return;
  server.acknowledgedIndex = index;
  server.hasReportedPassive = isPassive(server);
  const result: AppendResult = {
    type: 'append-result',
    term: server.term,
    accepted: true,
    index,
    hintIndex: logIndex(0),
    hintTerm: term(0),
  };
  server.send(leader, server.hasReportedPassive ? { passive: true, ...result } : result);
}

/** Keeps this server from being passive for a while. Returns whether it must tell its leader. */
export function expectCommits(server: ServerState): boolean {
  const { role } = server;
  stayActive(server);
  if (!server.hasReportedPassive || role.name !== 'follower' || role.leader === undefined) return false;
  // A quiesced follower knows every commit, and gets the next entry without delay.
  if (role.quiescence !== 'awake') return false;
  acknowledge(server, role.leader, true);
  return true;
}

export function followLeader(server: ServerState, leader: ActorId): void {
  assert(server.role.name !== 'leader', `two leaders in term ${server.term}: ${server.self} and ${leader}`);
  server.leaderlessTerms = 0;
  server.becomeFollower(server.term, leader);
  server.leaderHeardMs = server.nowMs;
}

/** Whether a message from the leader is overdue. */
export function isLeaderOverdue(server: ServerState, nowMs: number): boolean {
  const { role, leaderHeardMs, settings } = server;
  if (role.name !== 'follower' || role.leader === undefined || reliesOnNode(server)) return false;
  return nowMs - leaderHeardMs > Math.max(settings.electionTimeoutMs / 4, 2 * settings.heartbeatIntervalMs);
}

function advanceCommit(server: ServerState, index: LogIndex): void {
  if (index > server.commitIndex) server.commitIndex = index;
}
