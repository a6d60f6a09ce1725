import { type ActorId, assert, type LogIndex, logIndex, type NodeInstance, type Term } from '../base/index.ts';
import {
  type Configuration,
  changeConfiguration,
  isJoint,
  isLearner,
  isMember,
  isVoter,
  leaveJoint,
  membersOf,
  withIdentities,
} from './configuration.ts';
import { recordPressure, yieldUnderPressure } from './disk-pressure.ts';
import { COMMIT_NOTICE, heartbeatsCoveredUntilMs, lacksCommit, sendHeartbeat } from './heartbeats.ts';
import type { Append, AppendResult, EntryInfo, HeartbeatResult, SnapshotResult } from './messages.ts';
import { batchDueMs, holdsForBatch, needsCommitNotice, releaseBatch } from './passive-followers.ts';
import { Progress } from './progress.ts';
import {
  asksToQuiesce,
  considerQuiescing,
  handleQuiesceResponse,
  isQuiesced,
  nextHeartbeatMs,
  quiesceOnceAgreed,
  wakeLeader,
} from './quiescence.ts';
import { committedIndex, isQuorum } from './quorum.ts';
import { confirmReads, widenReadRound } from './reads.ts';
import type { LeaderRole, ServerState } from './server-state.ts';
import { isResponsive, isSparse, trustsQuorum, wasSparse } from './sparse-heartbeats.ts';
import { startTransfer, transferIfCaughtUp } from './transfer.ts';

/** The start of the next append to a follower. The driver chooses how many entries to include. */
export interface AppendPlan {
  readonly to: ActorId;
  readonly term: number;
  readonly previousIndex: LogIndex;
  /** The last index of the leader's log. */
  readonly lastIndex: LogIndex;
}

/** A snapshot to send to a follower that needs compacted entries. */
export interface SnapshotPlan {
  readonly to: ActorId;
  readonly term: Term;
  /** The last index that the snapshot covers. */
  readonly index: LogIndex;
  readonly indexTerm: Term;
}

/** Starts the term with a no-op, which establishes the commit index once it commits (sections 3.6.2 and 6.4). */
export function becomeLeader(server: ServerState): void {
  const noopIndex = logIndex(server.log.lastIndex + 1);
  const role: LeaderRole = {
    name: 'leader',
    progress: new Map(),
    noopIndex,
    reads: [],
    round: 0,
    confirmed: { round: 0, by: [] },
    readRound: undefined,
    fullRound: { startedMs: server.nowMs, isSparse: false },
    committedBy: [],
    batch: { releasedIndex: noopIndex, dueMs: Number.POSITIVE_INFINITY },
    awaitedCommit: { index: server.commitIndex, dueMs: Number.POSITIVE_INFINITY },
    heartbeatDueMs: server.nowMs,
    sparseRoundMs: Number.NEGATIVE_INFINITY,
    transfer: undefined,
    quiescence: { name: 'awake' },
  };
  server.role = role;
  server.leaderlessTerms = 0;
  trackMembers(server, role);
  server.log.append(noopIndex, server.term);
  server.output.ownEntries.push({ index: noopIndex, configuration: undefined });
  startHeartbeatRound(server, role);
}

function trackMembers(server: ServerState, role: LeaderRole): void {
  for (const actor of membersOf(server.configuration)) {
    if (actor === server.self || role.progress.has(actor)) continue;
    role.progress.set(
      actor,
      new Progress(logIndex(server.log.lastIndex + 1), server.nowMs, server.openLinks.has(actor)),
    );
  }
}

/** Stops replicating to removed members. They get the log until their removal commits, so that they learn of it. */
function forgetFormerMembers(server: ServerState, role: LeaderRole, configuration: Configuration): void {
  for (const actor of role.progress.keys()) {
    if (isMember(configuration, actor)) continue;
    sendFinalCommitNotices(server, role);
    role.progress.delete(actor);
  }
}

/** The reason why a membership change cannot start now. */
export type ChangeRejection =
  'leadership transfer in progress' | 'no entry committed in this term yet' | 'another change is in progress';

/**
 * A change may start only after the previous one is committed, which a leader knows only after committing an entry in
 * its own term (section 4.1, and Ongaro's correction, "bug in single-server membership changes", raft-dev 2015).
 */
export function changeRejection(server: ServerState, role: LeaderRole): ChangeRejection | undefined {
  if (role.transfer !== undefined) return 'leadership transfer in progress';
  if (server.commitIndex < role.noopIndex) return 'no entry committed in this term yet';
  const { index, configuration } = server.configurations.latest;
  return index > server.commitIndex || isJoint(configuration) ? 'another change is in progress' : undefined;
}

/** Appends a configuration, which takes effect immediately, before it commits (section 4.1). */
export function appendConfiguration(
  server: ServerState,
  role: LeaderRole,
  next: Configuration,
  introduced: readonly NodeInstance[] = [],
): LogIndex {
  const configuration = withIdentities(next, server.configuration, introduced);
  const index = logIndex(server.log.lastIndex + 1);
  server.log.append(index, server.term);
  server.configurations.append({ index, configuration });
  server.output.ownEntries.push({ index, configuration });
  trackMembers(server, role);
  return index;
}

/**
 * Takes the next step once the latest configuration is committed: leaves a joint configuration, steps down if this
 * server was removed, or promotes learners that have caught up.
 */
export function advanceMembershipChange(server: ServerState, role: LeaderRole): void {
  const { index, configuration } = server.configurations.latest;
  if (role.transfer !== undefined || server.commitIndex < role.noopIndex || index > server.commitIndex) return;
  if (isJoint(configuration)) {
    appendConfiguration(server, role, leaveJoint(configuration));
    return;
  }
  forgetFormerMembers(server, role, configuration);
  if (!isVoter(configuration, server.self)) {
    stepDownAfterRemoval(server, role);
  } else if (configuration.learners.length > 0) {
    const ready = configuration.learners.filter((actor) => isReadyToVote(server, role.progress.get(actor)));
    if (ready.length === 0) return;
    const changes = ready.map((actor) => ({ actor, to: 'voter' }) as const);
    appendConfiguration(server, role, changeConfiguration(configuration, changes));
  }
}

/** Requires recent contact, because an unreachable voter would only increase the size of a majority. */
function isReadyToVote(server: ServerState, progress: Progress | undefined): boolean {
  if (progress === undefined || !progress.linkOpen || !progress.keepsUp) return false;
  return progress.lastHeardMs > server.nowMs - server.settings.electionTimeoutMs;
}

/**
 * Steps down after this leader's removal has committed (section 4.2.2). It transfers leadership to a voter with the
 * whole log, because a voter that is behind might lose the election and cost a full timeout.
 */
function stepDownAfterRemoval(server: ServerState, role: LeaderRole): void {
  sendFinalCommitNotices(server, role);
  // Send a regular heartbeat, so that the followers stop treating this node's liveness as a sign of a live leader.
  if (wasSparse(server, role)) startHeartbeatRound(server, role);
  if (!startTransfer(server, role, undefined)) server.becomeFollower(server.term, undefined);
}

/** Handles the acknowledgement of a chunk. If the snapshot is still in flight, the driver can send the next one. */
export function handleSnapshotResult(
  server: ServerState,
  role: LeaderRole,
  from: ActorId,
  message: SnapshotResult,
): void {
  const progress = role.progress.get(from);
  if (progress === undefined) return;
  progress.lastHeardMs = server.nowMs;
  if (!progress.isReceivingSnapshot(message.index)) return;
  progress.snapshotProgressed(server.nowMs);
  server.output.snapshotResults.push({ from, index: message.index, receivedBytes: message.receivedBytes });
}

/** The next append that may be sent to this follower now, if any. */
export function planAppend(server: ServerState, role: LeaderRole, to: ActorId): AppendPlan | undefined {
  const progress = role.progress.get(to);
  if (progress === undefined || !progress.mayAppend(server.settings.replicationWindow)) return undefined;
  if (progress.needsSnapshot(server.log.beginIndex)) return undefined;
  const isPipelined = progress.state === 'replicate';
  if (isPipelined && (progress.nextIndex > server.log.lastIndex || holdsForBatch(server, role, to, progress)))
    return undefined;
  return { to, term: server.term, previousIndex: logIndex(progress.nextIndex - 1), lastIndex: server.log.lastIndex };
}

/**
 * Builds the append for a plan. Returns undefined if the term, the follower's progress or the log has changed and
 * invalidated it.
 */
export function fillAppend(
  server: ServerState,
  role: LeaderRole,
  plan: AppendPlan,
  entries: readonly EntryInfo[],
): Append | undefined {
  const progress = role.progress.get(plan.to);
  if (progress === undefined || plan.term !== server.term || progress.nextIndex !== plan.previousIndex + 1)
    return undefined;
  if (!progress.mayAppend(server.settings.replicationWindow) || progress.needsSnapshot(server.log.beginIndex))
    return undefined;
  const previousTerm = server.log.termAt(plan.previousIndex);
  assert(previousTerm !== undefined, `the entry before ${progress.nextIndex} is not in the log`);
  const lastIndex = entries.at(-1)?.index ?? plan.previousIndex;
  const bytes = entries.reduce((sum, entry) => sum + entry.bytes, 0);
  progress.sent(lastIndex, bytes, server.nowMs);
  // A probe may be rejected, so it does not count as delivering the commit index.
  if (progress.state === 'replicate') progress.commitIndexSent = logIndex(Math.min(server.commitIndex, lastIndex));
  return {
    type: 'append',
    term: server.term,
    previousIndex: plan.previousIndex,
    previousTerm,
    commitIndex: server.commitIndex,
    entries,
  };
}

export function handleAppendResult(server: ServerState, role: LeaderRole, from: ActorId, message: AppendResult): void {
  const progress = role.progress.get(from);
  if (progress === undefined) return;
  progress.lastHeardMs = server.nowMs;
  if (!message.accepted) {
    if (!progress.isCurrentRejection(message.index)) return;
    progress.probeFrom(logIndex(possibleMatchIndex(server, message) + 1));
    return;
  }
  assert(
    message.index <= server.log.lastIndex,
    `node ${from} acknowledged entry ${message.index}, which this leader does not have`,
  );
  progress.acknowledged(message.index, server.nowMs, message.unapplied);
  progress.isPassive = message.passive === true;
  advanceCommit(server, role);
  if (server.role !== role) return;
  if (progress.commitIndexSent < progress.readIndex && lacksCommit(server, progress))
    sendHeartbeat(server, role, from, COMMIT_NOTICE);
  if (isLearner(server.configuration, from)) {
    progress.measureCatchUp(server.log.lastIndex, server.nowMs, server.settings.electionTimeoutMs);
    advanceMembershipChange(server, role);
  }
  transferIfCaughtUp(server, role);
}

/** Returns the highest index that may match, given a rejection. If it is compacted, a snapshot is needed. */
function possibleMatchIndex({ log }: ServerState, { hintIndex, hintTerm }: AppendResult): LogIndex {
  if (hintIndex < log.beginIndex) return hintIndex;
  const index = log.lastIndexAtMost(hintIndex, hintTerm);
  return log.termOrZero(index) > hintTerm ? logIndex(index - 1) : index;
}

export function handleHeartbeatResult(
  server: ServerState,
  role: LeaderRole,
  from: ActorId,
  message: HeartbeatResult,
): void {
  const progress = role.progress.get(from);
  if (progress === undefined) return;
  progress.lastHeardMs = server.nowMs;
  if (message.round > 0) progress.isSuspected = false;
  progress.confirmedRound = Math.max(progress.confirmedRound, message.round);
  recordPressure(progress, message);
  progress.restartStalledSnapshot(server.nowMs - server.settings.electionTimeoutMs);
  if (progress.takeOverdue(server.nowMs, server.settings) || progress.needsApplyReport)
    sendEmptyAppend(server, from, progress);
  confirmReads(server, role);
  handleQuiesceResponse(server, role, from, message);
}

/**
 * Sends an empty append to detect a lost append or response, since a congested link drops messages. It follows the
 * earlier appends on the same link, so a follower that missed one rejects it, and a slow follower gets no duplicates.
 */
function sendEmptyAppend(server: ServerState, to: ActorId, { nextIndex }: Progress): void {
  const previousIndex = logIndex(nextIndex - 1);
  const previousTerm = server.log.termAt(previousIndex);
  // The log has been compacted past this index, so the follower will get a snapshot.
  if (previousTerm === undefined) return;
  const { term, commitIndex } = server;
  server.send(to, { type: 'append', term, previousIndex, previousTerm, commitIndex, entries: [] });
}

/** Commits the index that is durable on a quorum, if that entry is from this term (section 3.6.2, figure 3.7). */
export function advanceCommit(server: ServerState, role: LeaderRole): void {
  const index = committedIndex(server.configuration, (actor) => matchIndexOf(server, role, actor));
  if (index <= server.commitIndex || server.log.termAt(index) !== server.term) return;
  const first = server.commitIndex < role.noopIndex;
  server.commitIndex = index;
  role.committedBy = server.votingFollowers(({ matchIndex }) => matchIndex >= index);
  if (first) {
    // Reads that arrived before the first commit use this index.
    for (const read of role.reads) read.index ??= index;
    confirmReads(server, role);
  }
  advanceMembershipChange(server, role);
}

/** Sends the commit index to followers that wait for it. If a notice is lost, the next heartbeat repeats it. */
export function sendCommitNotices(server: ServerState, role: LeaderRole): void {
  for (const [peer, progress] of role.progress)
    if (needsCommitNotice(server, role, progress)) sendHeartbeat(server, role, peer, COMMIT_NOTICE);
}

/** Includes passive followers, because no further heartbeat may follow. */
function sendFinalCommitNotices(server: ServerState, role: LeaderRole): void {
  for (const [peer, progress] of role.progress)
    if (lacksCommit(server, progress)) sendHeartbeat(server, role, peer, COMMIT_NOTICE);
}

export function leaderDeadlineMs(server: ServerState, role: LeaderRole): number {
  const { quiescence, readRound, heartbeatDueMs, transfer } = role;
  const readDueMs = readRound?.dueMs ?? Number.POSITIVE_INFINITY;
  if (quiescence.name === 'quiesced') return readDueMs;
  return Math.min(readDueMs, heartbeatDueMs, batchDueMs(server, role), transfer?.untilMs ?? Number.POSITIVE_INFINITY);
}

export function tickLeader(server: ServerState, role: LeaderRole): void {
  if (role.transfer !== undefined && server.nowMs >= role.transfer.untilMs) {
    role.transfer = undefined;
    advanceMembershipChange(server, role);
  }
  if (server.nowMs >= batchDueMs(server, role)) releaseBatch(server, role);
  if (server.role === role && !isQuiesced(server) && server.nowMs >= role.heartbeatDueMs) heartbeatIsDue(server, role);
  const { readRound } = role;
  if (server.role !== role || readRound === undefined || server.nowMs < readRound.dueMs) return;
  if (readRound.asked === 'all') startHeartbeatRound(server, role);
  else widenReadRound(server, role, readRound.asked);
}

function heartbeatIsDue(server: ServerState, role: LeaderRole): void {
  checkQuorum(server, role);
  if (server.role !== role) return;
  role.heartbeatDueMs = heartbeatsCoveredUntilMs(server, role);
  if (server.nowMs < role.heartbeatDueMs) return;
  yieldUnderPressure(server, role);
  considerQuiescing(server, role);
  startHeartbeatRound(server, role);
  quiesceOnceAgreed(server, role);
}

/** Starts a round with all followers. */
export function startHeartbeatRound(server: ServerState, role: LeaderRole): void {
  role.round++;
  if (!asksToQuiesce(role)) wakeLeader(server, role);
  const sparse = isSparse(server);
  if (sparse) role.sparseRoundMs = server.nowMs;
  role.fullRound = { startedMs: server.nowMs, isSparse: sparse };
  role.readRound = undefined;
  // All followers get the next entry at once, which shows whether others have become faster.
  role.committedBy = [];
  role.heartbeatDueMs = nextHeartbeatMs(server, sparse && trustsQuorum(server, role));
  for (const peer of role.progress.keys()) sendHeartbeat(server, role, peer, role.round);
  confirmReads(server, role);
}

/** Steps down if no quorum has responded in time, since the leader could not commit anything (section 6.2). */
function checkQuorum(server: ServerState, role: LeaderRole): void {
  if (isQuorum(server.configuration, (actor) => actor === server.self || isResponsive(server, role, actor))) return;
  // If only the responses are being lost, this notice lets the followers campaign without waiting for a timeout.
  for (const peer of role.progress.keys())
    server.send(peer, { type: 'heartbeat-result', term: server.term, round: 0, quiesced: false });
  server.becomeFollower(server.term, undefined);
}

export function matchIndexOf(server: ServerState, role: LeaderRole, actor: ActorId): LogIndex {
  if (actor === server.self) return server.durability.durableIndex;
  return role.progress.get(actor)?.matchIndex ?? logIndex(0);
}
