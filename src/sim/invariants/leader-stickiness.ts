import type { ActorId } from '../../base/index.ts';
import { Violation } from '../checks/violation.ts';
import type { Invariant } from './invariant.ts';

/**
 * A node with an active leader grants no pre-vote. Otherwise a partitioned or removed node could depose a healthy
 * leader (Raft dissertation, sections 4.2.3 and 9.6). The request's arrival time counts, because the response may wait
 * for the disk.
 */
export function leaderStickiness(electionTimeoutMs: number): Invariant {
  const property = 'no pre-vote while a leader is active';
  const heardMs = new Map<ActorId, number>();
  /** The requests that arrived while no leader was active, keyed by voter, candidate and term. */
  const fair = new Set<string>();
  return {
    property,
    started(node) {
      heardMs.delete(node.actor);
    },
    received({ from, message }, { actor, group }, localMs) {
      if (group === undefined) return;
      if (message.type === 'append' || message.type === 'heartbeat') {
        if (message.term >= group.term) heardMs.set(actor, localMs);
      } else if (message.type === 'vote-request' && message.preVote) {
        const sinceMs = localMs - (heardMs.get(actor) ?? Number.NEGATIVE_INFINITY);
        // If the request comes from the leader itself, that node is no longer the leader.
        if (group.leader === undefined || group.leader === from || sinceMs >= electionTimeoutMs)
          fair.add(`${actor} ${from} ${message.term}`);
      }
    },
    sent({ from, to, message }, { group }) {
      if (message.type !== 'vote-response' || !message.preVote || !message.granted) return;
      if (!fair.has(`${from} ${to} ${message.term}`))
        throw new Violation(
          property,
          `node ${from} granted ${to} a pre-vote for term ${message.term} despite active leader ${group?.leader}`,
        );
    },
  };
}
