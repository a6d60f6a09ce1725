import { Violation } from '../checks/violation.ts';
import type { Invariant } from './invariant.ts';

/** No message reports a term, vote or record that a crash could undo (Raft dissertation, section 3.8). */
export function promisesAreDurable(): Invariant {
  const property = 'state is durable before it is sent';
  return {
    property,
    sent({ from, to, message }, { storedHardState, stored }) {
      const { term, vote } = storedHardState;
      // Pre-vote requests and grants carry a term that no node has entered yet.
      const isPreVote =
        (message.type === 'vote-request' && message.preVote) || (message.type === 'vote-response' && message.preVote);
      if (!isPreVote && message.term > term)
        throw new Violation(
          property,
          `node ${from} sent a ${message.type} of term ${message.term}; its persisted term is ${term}`,
        );
      if (
        message.type === 'vote-response' &&
        message.granted &&
        !message.preVote &&
        term === message.term &&
        vote !== to
      )
        throw new Violation(property, `node ${from} voted for ${to} in term ${term}; its persisted vote is ${vote}`);
      if (message.type === 'append-result' && message.accepted && message.index > stored.length)
        throw new Violation(
          property,
          `node ${from} acknowledged record ${message.index}; its log on disk ends at ${stored.length}`,
        );
    },
  };
}
