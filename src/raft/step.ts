import { type ActorId, type FlotillaError, invalidArgument, LIMITS, unreachable } from '../base/index.js';
import { isVoter } from './configuration.js';
import { handleVoteRequest, handleVoteResponse, startElection } from './election.js';
import { handleAppend, handleHeartbeat, handleSnapshotChunk } from './follower.js';
import {
  addRead,
  handleAppendResult,
  handleHeartbeatResult,
  handleSnapshotResult,
  startHeartbeatRound,
} from './leader.js';
import { isPreVote, leaderOf, type Message, type ReplicaNotice } from './messages.js';
import {
  askLeaderToSpeak,
  followerLost,
  hearsSeldom,
  isQuiesced,
  wakeByCampaign,
  wakeFollower,
  wakesLeader,
} from './quiescence.js';
import type { FollowerRole, ServerState } from './server-state.js';
import { doubt, wasSparse } from './sparse-heartbeats.js';

/**
 * Throws INVALID_ARGUMENT where no member that works as it should can have sent the message: it must not be stepped in.
 */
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

/** Takes in a message of another member: its term first, then what it says. */
export function step(server: ServerState, from: ActorId, message: Message): void {
  if (message.type === 'replica-notice') {
    replicaIsGone(server, from);
    return;
  }
  wakeByMessage(server, from, message);
  if (message.type === 'vote-request' && !message.preVote && !message.leadershipTransfer && server.hearsLeader()) {
    // A server that was removed or cut off must not depose a leader that the other servers hear (section 4.2.3).
    return;
  }
  if (message.term > server.term && !isPreVote(message)) server.becomeFollower(message.term, leaderOf(from, message));
  if (message.term < server.term) answerStale(server, from, message);
  else dispatch(server, from, message);
}

/**
 * A server of an older term learns of the newer one; without this, one that
 * pre-votes in vain would never come back. An append is not refused: by the
 * time of the answer its sender may lead this term, and would take the refusal
 * for one of what it sends now.
 */
function answerStale(server: ServerState, from: ActorId, message: Message): void {
  if (message.type === 'append' || message.type === 'heartbeat' || message.type === 'snapshot') {
    server.send(from, { type: 'heartbeat-result', term: server.term, round: 0, quiesced: false });
  } else if (message.type === 'vote-request') {
    server.send(from, { type: 'vote-response', term: server.term, granted: false, preVote: message.preVote });
  }
}

/** Its node is still up, so a quiesced group would never miss it. */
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
      // Late answers to this server, from when it led itself, look the same, and cost a pre-vote in vain.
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

/**
 * A member's message that is about to be taken in wakes its receiver. A leader's own messages do so where they are
 * handled.
 */
function wakeByMessage(server: ServerState, from: ActorId, message: Message): void {
  const { role } = server;
  // A server that was removed and has not heard of it campaigns for ever.
  if (!isVoter(server.configuration, from)) return;
  const campaigns = message.type === 'vote-request' && message.term > server.term;
  if (role.name === 'follower' && hearsSeldom(role) && campaigns) wakeByCampaign(server, role, from);
  if (role.name !== 'leader') return;
  if (isQuiesced(server)) {
    if (wakesLeader(message)) startHeartbeatRound(server, role);
  } else if (missesLeader(server, message) && wasSparse(server, role)) {
    doubt(server, role, from);
    startHeartbeatRound(server, role);
  }
}

function missesLeader({ term }: ServerState, message: Message): boolean {
  if (message.type === 'vote-request') return message.preVote;
  return message.type === 'heartbeat-result' && message.round === 0 && message.term === term;
}

/**
 * What the driver tells of the link to a peer. `refused`: its process is gone, so waiting for it to speak again is in
 * vain.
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
    progress.restart();
    if (state === 'open') startHeartbeatRound(server, role);
  } else if (role.name === 'follower' && peer === role.leader) {
    linkToLeaderChanged(server, role, state);
  }
}

/** It has ended, or stepped down: waiting for it to speak again is in vain. */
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
    askLeaderToSpeak(server, role);
  }
}
