import { FORMS, type Posting } from '../keys/posting.ts';
import { BYTES_PER_ID } from '../keys/record-keys.ts';
import type { IndexedLog } from '../upkeep/index-options.ts';

/* Costs are in bytes of scanned log. */

/** The cost of a scanned record in addition to its bytes. */
export const BYTES_PER_RECORD = 1024;
/** The cost of starting a read of the log. */
const BYTES_PER_READ = 16 * 1024;
/** A copy is sorted, decoded and encoded again, whereas a scan can forward whole batches. */
const COPY_FACTOR = 2;

/** Whether scanning all records from the first of some sorted postings to the last costs less than following them. */
export function isScanCheaper(postings: readonly Posting[], log: IndexedLog): boolean {
  const nearest = postings[0];
  const farthest = postings.at(-1);
  if (nearest === undefined || farthest === undefined) return false;
  const { ancestry, nextCounter } = log.state.machine;
  const eventBytes = log.storedBytes / Math.max(1, ancestry.count(log.begin.nextCounter, nextCounter - 1));
  let cost = 0;
  let lastRead = 0;
  for (const { form, index, count, start, end } of postings) {
    if (form === FORMS.rows) cost += COPY_FACTOR * (end - start);
    else if (form === FORMS.ids) cost += count * BYTES_PER_ID;
    else {
      cost += count * eventBytes + (index === lastRead ? 0 : BYTES_PER_READ);
      lastRead = index;
    }
  }
  const records = Math.abs(farthest.index - nearest.index) + 1;
  const events = Math.max(nearest.last, farthest.last) - Math.min(nearest.first, farthest.first) + 1;
  return BYTES_PER_READ + records * BYTES_PER_RECORD + events * eventBytes < cost;
}

/** The number of unwanted records between two wanted ones that cost less than a second read. */
export function gapRecordsOf({ storedBytes, commitIndex, begin }: IndexedLog): number {
  return Math.floor(BYTES_PER_READ / (BYTES_PER_RECORD + storedBytes / Math.max(1, commitIndex - begin.index)));
}
