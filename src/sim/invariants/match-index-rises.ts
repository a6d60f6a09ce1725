import type { ActorId, LogIndex, Term } from '../../base/index.ts';
import { Violation } from '../checks/violation.ts';
import type { Invariant } from './invariant.ts';

/** Within a term, a leader's match index for a peer never decreases while that peer remains a member. */
export function matchIndexRises(): Invariant {
  const property = 'the match index never decreases';
  const known = new Map<ActorId, { readonly term: Term; readonly matches: ReadonlyMap<ActorId, LogIndex> }>();
  return {
    property,
    stepped({ actor, group }) {
      if (group?.role !== 'leader') return;
      const matches = group.matchIndexes() ?? new Map<ActorId, LogIndex>();
      const before = known.get(actor);
      known.set(actor, { term: group.term, matches });
      if (before?.term !== group.term) return;
      for (const [peer, index] of matches) {
        const min = before.matches.get(peer) ?? 0;
        if (index < min)
          throw new Violation(
            property,
            `match index of node ${peer} on leader ${actor} in term ${group.term} decreased from ${min} to ${index}`,
          );
      }
    },
  };
}
