import { type ActorId, assert, term } from '../base/index.ts';
import { isVoter, membersOf } from './configuration.ts';
import { becomeLeader } from './leader.ts';
import type { VoteRequest, VoteResponse } from './messages.ts';
import { voteOutcome } from './quorum.ts';
import type { ServerState } from './server-state.ts';

/**
 * Checks whether an election can be won before increasing the term, so that a partitioned server does not depose a
 * healthy leader when it returns (pre-vote, dissertation section 9.6).
 */
export function startPreVote(server: ServerState): void {
  server.output.campaigns++;
  const votes = new Map([[server.self, true]]);
  server.role = { name: 'pre-candidate', votes, undecided: undecidedVotes(server) };
  retryLater(server);
  if (voteOutcome(server.configuration, votes) === 'won') startElection(server, false);
  else requestVotes(server, true, false);
}

/** Starts an election (section 3.4). The server's own vote counts once durable: see {@link hardStatePersisted}. */
export function startElection(server: ServerState, leadershipTransfer: boolean): void {
  if (leadershipTransfer) server.output.campaigns++;
  server.setHardState({ term: term(server.term + 1), vote: server.self });
  server.role = { name: 'candidate', votes: new Map() };
  retryLater(server);
  requestVotes(server, false, leadershipTransfer);
}

/** Called when the latest term and vote are durable. */
export function hardStatePersisted(server: ServerState): void {
  server.restartElectionTimer();
  if (server.role.name !== 'candidate') return;
  assert(server.vote === server.self, 'a candidate must vote for itself');
  countVote(server, server.role.votes, server.self, true);
}

/** Schedules the next attempt after a short random delay, so that two candidates cannot split the vote forever. */
function retryLater(server: ServerState): void {
  const { electionTimeoutMs } = server.settings;
  server.resetElectionDeadline(electionTimeoutMs / 4, electionTimeoutMs / 2);
}

function requestVotes(server: ServerState, preVote: boolean, leadershipTransfer: boolean): void {
  const request: VoteRequest = {
    type: 'vote-request',
    term: preVote ? term(server.term + 1) : server.term,
    lastIndex: server.log.lastIndex,
    lastTerm: server.log.lastTerm,
    preVote,
    leadershipTransfer,
  };
  for (const peer of membersOf(server.configuration)) {
    if (peer !== server.self && isVoter(server.configuration, peer)) server.send(peer, request);
  }
}

/** The caller must first adopt the message's term if required, as `RaftCore.step` does. */
export function handleVoteRequest(server: ServerState, from: ActorId, request: VoteRequest): void {
  const upToDate = server.log.isUpToDate(request.lastIndex, request.lastTerm) && !server.isBehindDeletedLog(request);
  if (request.preVote) {
    const granted = upToDate && request.term > server.term && !server.hasRecentLeader();
    server.send(from, { type: 'vote-response', term: granted ? request.term : server.term, granted, preVote: true });
    // If two servers pre-vote at once, the one with the lower id yields, to avoid a split vote.
    if (granted && server.role.name === 'pre-candidate' && from > server.self) backDown(server);
    if (!upToDate && blocksElection(server)) startPreVote(server);
    return;
  }
  const free = server.vote === undefined || server.vote === from;
  const granted = request.term === server.term && free && upToDate && server.role.name === 'follower';
  if (granted) {
    server.setHardState({ term: server.term, vote: from });
    server.awaitLeader();
  }
  server.send(from, { type: 'vote-response', term: server.term, granted, preVote: false });
}

/**
 * Whether this non-voter should campaign after rejecting a candidate with an older log. The candidate still counts this
 * server as a voter, and if the other voters are even further behind, only this server can win. It cannot see their
 * logs, so it may start one unnecessary election. To win, it needs a majority of its own configuration. It then leads
 * until its first entry commits, and transfers leadership like a removed leader (section 4.2.2).
 */
function blocksElection(server: ServerState): boolean {
  if (server.mayCampaign || !server.mayCampaignIfNeeded) return false;
  return !server.hasRecentLeader() && server.nowMs >= server.campaignDueMs;
}

export function handleVoteResponse(server: ServerState, from: ActorId, response: VoteResponse): void {
  const { role } = server;
  if (role.name === 'pre-candidate' && response.preVote) {
    if (response.granted && response.term !== server.term + 1) return;
    role.votes.set(from, response.granted);
    const outcome = voteOutcome(server.configuration, role.votes);
    if (outcome === 'won') startElection(server, false);
    else if (outcome === 'lost') backDown(server);
  } else if (!response.preVote && response.term === server.term) {
    const votes = undecidedVotes(server);
    if (votes !== undefined) countVote(server, votes, from, response.granted);
  }
}

/**
 * Returns the votes of this server's undecided election in the current term. They still count during the next pre-vote,
 * because a voter with a slow disk would otherwise be too late in every term.
 */
function undecidedVotes({ role }: ServerState): Map<ActorId, boolean> | undefined {
  if (role.name === 'candidate') return role.votes;
  return role.name === 'pre-candidate' ? role.undecided : undefined;
}

function countVote(server: ServerState, votes: Map<ActorId, boolean>, from: ActorId, granted: boolean): void {
  votes.set(from, granted);
  const outcome = voteOutcome(server.configuration, votes);
  if (outcome === 'won') becomeLeader(server);
  else if (outcome === 'lost' && server.role.name === 'candidate') backDown(server);
}

/** Yields to another candidate, keeping the deadline for the next attempt. */
function backDown(server: ServerState): void {
  server.role = { name: 'follower', leader: undefined, quiescence: 'awake' };
}
