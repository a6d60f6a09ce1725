import { Violation } from '../checks/violation.ts';
import type { Invariant } from './invariant.ts';

/**
 * A leader changes membership only after the previous change and a record of its own term are committed (Raft
 * dissertation, section 4.1, and Ongaro's correction on raft-dev, 2015).
 */
export function oneChangeAtATime(): Invariant {
  const property = 'one membership change at a time';
  return {
    property,
    stepped({ actor, group, records, changedFrom }) {
      if (group?.role !== 'leader') return;
      for (let position = changedFrom - 1; position < records.length; position++) {
        const record = records[position];
        if (record?.kind !== 'configuration' || record.term !== group.term) continue;
        const before = records.findLast(({ kind, index }) => kind === 'configuration' && index < record.index);
        if (before !== undefined && before.index > group.commitIndex)
          throw new Violation(
            property,
            `node ${actor} changed membership in record ${record.index}, but record ${before.index} with the ` +
              'previous change is not committed',
          );
        if (records[group.commitIndex - 1]?.term !== group.term)
          throw new Violation(
            property,
            `node ${actor} changed membership before a record of its term ${group.term} was committed`,
          );
      }
    },
  };
}
