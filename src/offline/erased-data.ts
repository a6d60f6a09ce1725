import { logIndex } from '../base/index.ts';
import type { LogRecord } from '../codecs/index.ts';
import { decodeErasure, type Erased, type ErasurePart, Removal } from '../state-machines/stream/index.ts';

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
  return through === 0 ? undefined : Removal.listedBy(parts).before(through);
}
