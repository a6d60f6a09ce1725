import type { ObservedReplica } from '../checks/observed-replica.ts';
import { Violation } from '../checks/violation.ts';
import type { Invariant } from './invariant.ts';

/**
 * Two logs that hold a record with the same index and term are identical up to it (Raft dissertation, figure 3.2).
 * Checksums are chained, so it is enough to check that index and term determine the checksum.
 */
export function logMatching(): Invariant {
  const property = 'log matching';
  const known = new Map<number, number>();
  const check = ({ actor, records, changedFrom }: ObservedReplica): void => {
    for (let position = changedFrom - 1; position < records.length; position++) {
      const record = records[position];
      if (record === undefined) continue;
      const { index, term, checksum } = record;
      const key = term * 2 ** 32 + index;
      if (known.getOrInsert(key, checksum) !== checksum)
        throw new Violation(property, `node ${actor} has a divergent log up to record ${index} of term ${term}`);
    }
  };
  return { property, started: check, stepped: check };
}
