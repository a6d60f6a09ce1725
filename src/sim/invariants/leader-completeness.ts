import type { Term } from '../../base/index.ts';
import { Violation } from '../checks/violation.ts';
import type { CommittedHistory } from './committed-records-stay.ts';
import type { Invariant } from './invariant.ts';

/** Every leader has all records committed in earlier terms (Raft dissertation, figure 3.2). */
export function leaderCompleteness(history: CommittedHistory): Invariant {
  const property = 'leader completeness';
  const leaders = new Set<Term>();
  return {
    property,
    stepped({ actor, group, records }) {
      if (group?.role !== 'leader' || leaders.has(group.term)) return;
      leaders.add(group.term);
      const { term } = group;
      const position = history.terms.findLastIndex((each) => each < term);
      const last = history.records[position];
      // Checksums are chained, so comparing the last record covers all earlier ones.
      if (last !== undefined && records[position]?.checksum !== last.checksum)
        throw new Violation(
          property,
          `node ${actor} leads term ${term} but lacks committed record ${last.index} of term ${last.term}`,
        );
    },
  };
}
