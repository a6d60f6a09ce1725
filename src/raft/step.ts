import { type ActorId, type FlotillaError, invalidArgument, LIMITS, unreachable } from '../base/index.ts';
import { isVoter } from './configuration.ts';
import { handleVoteRequest, handleVoteResponse, startElection } from './election.ts';
import { handleAppend, handleHeartbeat, handleSnapshotChunk } from './follower.ts';
import { handleAppendResult, handleHeartbeatResult, handleSnapshotResult, startHeartbeatRound } from './leader.ts';
import { isPreVote, leaderOf, type Message, type ReplicaNotice } from './messages.ts';
import {
  expectsFewHeartbeats,
  followerLost,
  isQuiesced,
  requestHeartbeat,
  wakeByCampaign,
  wakeFollower,
  wakesLeader,
} from './quiescence.ts';
import { addRead } from './reads.ts';
import type { FollowerRole, ServerState } from './server-state.ts';
import { suspectFollower, wasSparse } from './sparse-heartbeats.ts';

/** Throws INVALID_ARGUMENT if no correct member could have sent the message. Such a message must not be stepped. */
export function requirePlausible({ term, log, role }: ServerState, from: ActorId, message: Message): void {
  const refused = (why: string): FlotillaError => invalidArgument(`message of actor ${from}: ${why}`);
  if (message.term > term + LIMITS.longestJump) throw refused(`term ${message.term} can't have come after ${term}`);
  if (message.type === 'heartbeat' && message.commitIndex > log.lastIndex + LIMITS.longestJump)
    throw refused(`entry ${message.commitIndex} can't have been acknowledged by a log that ends at ${log.lastIndex}`);
  const isAcknowledgement =
    message.type === 'append-result' && message.accepted && message.term === term && role.name === 'leader';
  if (isAcknowledgement && message.index > log.lastIndex)
    throw refused(`entry ${message.index} is not in this leader's log`);
}

/** Processes a message from another member: first its term, then its content. */
export function step(server: ServerState, from: ActorId, message: Message): void {
  if (message.type === 'replica-notice') {
    replicaIsGone(server, from);
    return;
  }
  wakeByMessage(server, from, message);
  if (message.type === 'vote-request' && !message.preVote && !message.leadershipTransfer && server.hasRecentLeader()) {
    // A removed or partitioned server must not depose a leader that the others still hear from (section 4.2.3).
    return;
  }
  if (message.term > server.term && !isPreVote(message)) server.becomeFollower(message.term, leaderOf(from, message));
  if (message.term < server.term) respondToStaleTerm(server, from, message);
  else dispatch(server, from, message);
}

/**
 * Informs a server with a stale term of the current one. Otherwise a server whose pre-votes keep failing would never
 * rejoin. A stale append gets no rejection, because its sender may be the leader of this term by the time the response
 * arrives, and would apply it to a current append.
 */
function respondToStaleTerm(server: ServerState, from: ActorId, message: Message): void {
  if (message.type === 'append' || message.type === 'heartbeat' || message.type === 'snapshot') {
    server.send(from, { type: 'heartbeat-result', term: server.term, round: 0, quiesced: false });
  } else if (message.type === 'vote-request') {
    server.send(from, { type: 'vote-response', term: server.term, granted: false, preVote: message.preVote });
  }
}

/** Handles a peer that has replaced its replica. Its node is still up, so a quiesced group would not notice. */
function replicaIsGone(server: ServerState, peer: ActorId): void {
  const { role } = server;
  if (role.name === 'leader' && isQuiesced(server)) startHeartbeatRound(server, role);
  else if (server.leader === peer) leaderIsGone(server);
}

function dispatch(server: ServerState, from: ActorId, message: Exclude<Message, ReplicaNotice>): void {
  const { role } = server;
  switch (message.type) {
    case 'vote-request':
      handleVoteRequest(server, from, message);
      break;
    case 'vote-response':
      handleVoteResponse(server, from, message);
      break;
    case 'append':
      handleAppend(server, from, message);
      break;
    case 'heartbeat':
      handleHeartbeat(server, from, message);
      break;
    case 'append-result':
      if (role.name === 'leader') handleAppendResult(server, role, from, message);
      break;
    case 'heartbeat-result':
      if (role.name === 'leader') handleHeartbeatResult(server, role, from, message);
      // The leader has stepped down. A late response from the time when this server was the leader looks the same, and
      // costs one unnecessary pre-vote.
      else if (server.leader === from) leaderIsGone(server);
      break;
    case 'timeout-now':
      if (server.mayCampaign && role.name === 'follower') startElection(server, true);
      break;
    case 'read-index-request':
      if (role.name === 'leader') addRead(server, role, from, message.requestId);
      break;
    case 'read-index-response':
      server.output.reads.push({ requestId: message.requestId, index: message.index });
      break;
    case 'snapshot':
      handleSnapshotChunk(server, from, message);
      break;
    case 'snapshot-result':
      if (role.name === 'leader') handleSnapshotResult(server, role, from, message);
      break;
    default:
      unreachable(message);
  }
}

/** Wakes the receiver before a member's message is processed. The handlers of leader messages do this themselves. */
function wakeByMessage(server: ServerState, from: ActorId, message: Message): void {
  const { role } = server;
  // A server that has not learned of its removal campaigns forever, and must not wake the group.
  if (!isVoter(server.configuration, from)) return;
  const campaigns = message.type === 'vote-request' && message.term > server.term;
  if (role.name === 'follower' && expectsFewHeartbeats(role) && campaigns) wakeByCampaign(server, role, from);
  if (role.name !== 'leader') return;
  if (isQuiesced(server)) {
    if (wakesLeader(server, message)) startHeartbeatRound(server, role);
  } else if (missesLeader(server, message) && wasSparse(server, role)) {
    suspectFollower(server, role, from);
    startHeartbeatRound(server, role);
  }
}

function missesLeader({ term }: ServerState, message: Message): boolean {
  if (message.type === 'vote-request') return message.preVote;
  return message.type === 'heartbeat-result' && message.round === 0 && message.term === term;
}

/**
 * The state of the link to a peer, as reported by the driver. `refused` means that the peer's process is not running,
 * so there is no point in waiting for it.
 */
export type LinkChange = 'open' | 'closed' | 'refused';

export function linkChanged(server: ServerState, peer: ActorId, state: LinkChange): void {
  const { role } = server;
  if (state === 'open') server.openLinks.add(peer);
  else server.openLinks.delete(peer);
  if (role.name === 'leader') {
    const progress = role.progress.get(peer);
    if (progress === undefined) return;
    if (state !== 'open') followerLost(server, role, peer);
    progress.linkOpen = state === 'open';
    // A follower that has restarted learns that it falls behind only by rejecting an entry again.
    progress.resumeAfterFullDisk();
    progress.restart();
    if (state === 'open') startHeartbeatRound(server, role);
  } else if (role.name === 'follower' && peer === role.leader) {
    linkToLeaderChanged(server, role, state);
  }
}

/** Campaigns soon, because the leader is known to have exited or stepped down. */
function leaderIsGone(server: ServerState): void {
  server.forgetLeader();
  server.resetElectionDeadline(20, 80);
}

function linkToLeaderChanged(server: ServerState, role: FollowerRole, state: LinkChange): void {
  if (state === 'refused') {
    leaderIsGone(server);
  } else if (state === 'closed') {
    wakeFollower(server, role);
  } else {
    requestHeartbeat(server, role);
  }
}
