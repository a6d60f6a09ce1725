import { CounterSet, logIndex } from '../base/index.js';
import type { LogRecord } from '../codecs/index.js';
import { decodeErasure, type Erased, type ErasurePart, recurringRecordsOf } from '../state-machines/stream/index.js';

/**
 * Collects the erasures in the given records. Unlike a replica, it does not count expired events as erased, because a
 * backup keeps them. Returns undefined if there is no erasure.
 */
export async function erasedBy(records: AsyncIterable<LogRecord>): Promise<Erased | undefined> {
  const parts: ErasurePart[] = [];
  let through = logIndex(0);
  for await (const { kind, index, payload } of records) {
    if (kind !== 'erasure') continue;
    parts.push(decodeErasure(payload));
    through = index;
  }
  const counters = CounterSet.union(parts.map((part) => part.counters));
  return through === 0 ? undefined : { through, counters, recurring: recurringRecordsOf(parts) };
}
