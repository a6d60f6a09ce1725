import type { ActorId, Term } from '../../base/index.ts';
import { Violation } from '../checks/violation.ts';
import type { Invariant } from './invariant.ts';

/**
 * A node votes at most once per term, even across crashes (Raft dissertation, section 3.4). A candidate's request
 * counts as a vote for itself.
 */
export function oneVotePerTerm(): Invariant {
  const property = 'one vote per term';
  const votes = new Map<string, ActorId>();
  const cast = (voter: string, term: Term, candidate: ActorId): void => {
    const before = votes.getOrInsert(`${voter} ${term}`, candidate);
    if (before !== candidate)
      throw new Violation(property, `${voter} voted for ${before} and for ${candidate} in term ${term}`);
  };
  return {
    property,
    sent({ from, to, message }) {
      const voter = message.fromReplica === undefined ? `${from}` : `replica ${message.fromReplica} on ${from}`;
      if (message.type === 'vote-response' && message.granted && !message.preVote) cast(voter, message.term, to);
      if (message.type === 'vote-request' && !message.preVote) cast(voter, message.term, from);
    },
  };
}
