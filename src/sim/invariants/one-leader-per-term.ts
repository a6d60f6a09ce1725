import type { ActorId, Term } from '../../base/index.ts';
import { Violation } from '../checks/violation.ts';
import type { Invariant } from './invariant.ts';

/** Election safety (Raft dissertation, figure 3.2). */
export function oneLeaderPerTerm(): Invariant {
  const property = 'one leader per term';
  const leaders = new Map<Term, ActorId>();
  return {
    property,
    stepped({ actor, group }) {
      if (group?.role !== 'leader') return;
      const leader = leaders.getOrInsert(group.term, actor);
      if (leader !== actor) throw new Violation(property, `nodes ${leader} and ${actor} both lead term ${group.term}`);
    },
  };
}
