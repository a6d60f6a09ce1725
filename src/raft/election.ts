import { type ActorId, assert, term } from '../base/index.js';
import { isVoter, membersOf } from './configuration.js';
import { becomeLeader } from './leader.js';
import type { VoteRequest, VoteResponse } from './messages.js';
import { voteOutcome } from './quorum.js';
import type { ServerState } from './server-state.js';

/**
 * Asks whether a campaign could be won before it raises its term, so that a
 * server that was cut off does not depose a healthy leader on its return
 * (pre-vote, dissertation section 9.6).
 */
export function startPreVote(server: ServerState): void {
  server.output.campaigns++;
  const votes = new Map([[server.self, true]]);
  server.role = { name: 'pre-candidate', votes, undecided: undecidedVotes(server) };
  retryLater(server);
  if (voteOutcome(server.configuration, votes) === 'won') startElection(server, false);
  else requestVotes(server, true, false);
}

/** Campaigns (section 3.4). The own vote counts once it is on disk: see {@link hardStatePersisted}. */
export function startElection(server: ServerState, leadershipTransfer: boolean): void {
  if (leadershipTransfer) server.output.campaigns++;
  server.setHardState({ term: term(server.term + 1), vote: server.self });
  server.role = { name: 'candidate', votes: new Map() };
  retryLater(server);
  requestVotes(server, false, leadershipTransfer);
}

/** The latest term and vote are on disk. */
export function hardStatePersisted(server: ServerState): void {
  server.restartElectionTimer();
  if (server.role.name !== 'candidate') return;
  assert(server.vote === server.self, 'a candidate must vote for itself');
  countVote(server, server.role.votes, server.self, true);
}

/**
 * Every election that this server may lose is tried again soon, at a random time, or two candidates could split the
 * votes for ever.
 */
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

/** Call only after the message's term has been taken over where it must be (`RaftCore.step`). */
export function handleVoteRequest(server: ServerState, from: ActorId, request: VoteRequest): void {
  const upToDate = server.log.isUpToDate(request.lastIndex, request.lastTerm) && !server.isBehindDeletedLog(request);
  if (request.preVote) {
    const granted = upToDate && request.term > server.term && !server.hearsLeader();
    server.send(from, { type: 'vote-response', term: granted ? request.term : server.term, granted, preVote: true });
    // Of two that ask each other at once only one goes on, or they would split the votes.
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
 * Whether this server, which is no voter and has refused a candidate for its older log, campaigns itself. The candidate
 * counts it as a voter, and the other voters may all have less than that candidate: then no other server can win. This
 * server can't know that, so it may cost one election more than needed. It needs a majority of its own configuration,
 * leads until its first entry is committed, and hands over, as a leader does that was removed (section 4.2.2).
 */
function blocksElection(server: ServerState): boolean {
  if (server.mayCampaign || !server.mayCampaignIfNeeded) return false;
  return !server.hearsLeader() && server.nowMs >= server.campaignDueMs;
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
 * The votes of this server's election in this term, while that is neither won nor lost. They still count when it asks
 * about the next term already: a voter with a slow disk answers late, and would do so in each term.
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

/** Waits for another's success; the deadline of the next attempt stays as it was drawn. */
function backDown(server: ServerState): void {
  server.role = { name: 'follower', leader: undefined, quiescence: 'awake' };
}
