import { type ActorId, type LogIndex, logIndex } from '../base/index.ts';
import type { Configuration } from './configuration.ts';

/** The result of an election, given the votes so far. */
export type VoteOutcome = 'won' | 'lost' | 'pending';

/** Returns the number of members that form a majority of `size` members. */
export function majorityOf(size: number): number {
  return Math.floor(size / 2) + 1;
}

/**
 * Returns the highest index that a majority of voters has. A joint configuration needs a majority of each half
 * (dissertation, section 4.3). Learners do not count, and a configuration without voters commits nothing.
 */
export function committedIndex(configuration: Configuration, matchOf: (actor: ActorId) => LogIndex): LogIndex {
  const incoming = majorityIndex(configuration.voters, matchOf);
  if (configuration.outgoing.length === 0) return incoming;
  return logIndex(Math.min(incoming, majorityIndex(configuration.outgoing, matchOf)));
}

/**
 * Tallies the votes. `granted` has an entry for each voter that has responded. An election is lost as soon as either
 * half of the configuration can no longer reach a majority.
 */
export function voteOutcome(configuration: Configuration, granted: ReadonlyMap<ActorId, boolean>): VoteOutcome {
  if (isQuorum(configuration, (voter) => granted.get(voter) === true)) return 'won';
  return isQuorum(configuration, (voter) => granted.get(voter) !== false) ? 'pending' : 'lost';
}

/** Whether the servers that satisfy `present` form a quorum. */
export function isQuorum(configuration: Configuration, present: (actor: ActorId) => boolean): boolean {
  const { voters, outgoing } = configuration;
  return isMajority(voters, present) && (outgoing.length === 0 || isMajority(outgoing, present));
}

function isMajority(voters: readonly ActorId[], present: (actor: ActorId) => boolean): boolean {
  let count = 0;
  for (const voter of voters) if (present(voter)) count++;
  return count >= majorityOf(voters.length);
}

function majorityIndex(voters: readonly ActorId[], matchOf: (actor: ActorId) => LogIndex): LogIndex {
  const matches = voters.map(matchOf);
  const majority = majorityOf(voters.length);
  let highest = logIndex(0);
  // This runs on every acknowledgement, and for a few voters counting is cheaper than sorting.
  for (const candidate of matches) {
    if (candidate <= highest) continue;
    let holders = 0;
    for (const match of matches) if (match >= candidate) holders++;
    if (holders >= majority) highest = candidate;
  }
  return highest;
}
