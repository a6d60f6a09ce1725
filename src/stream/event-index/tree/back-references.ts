import type { CounterRange } from '../../../state-machines/stream/index.ts';
import { counterKey, isLinkKey, isNamespaceKey, KEY_KINDS, type KeyRange } from '../keys/keys.ts';
import { FORMS, type Posting, type PostingSink, writeIdsPosting, writePosting } from '../keys/posting.ts';
import { rowsIn } from './point-lookup.ts';

/*
 * A purge derives an event's keys from its copy, because the log no longer has the event by then. Back references cover
 * the other cases: events without a copy, and link keys. A back reference repeats the ids of a posting under a key that
 * consists of a bucket of counters and the posting's key. The purge removes it like any other list of ids.
 *
 * A posting is filed under the bucket of its first event, at the lowest level whose buckets are wider than the posting.
 * An event's postings are therefore in its own bucket or the previous one, at each level.
 */

const BUCKET_EVENTS = [2 ** 6, 2 ** 10, 2 ** 14, 2 ** 53];
const LEVEL_BUCKETS = 2 ** 48;
const BUCKET_KEY_BYTES = 8;

function bucketKey(level: number, bucket: number): string {
  return counterKey(KEY_KINDS.backReference, level * LEVEL_BUCKETS + bucket);
}

/** Adds a back reference to a posting, unless its form shows that all its events have copies. */
export function addBackReference(posting: Posting, sink: PostingSink): void {
  const { key, index, form, first, last, bytes, start, end } = posting;
  const hasCopies = form === FORMS.ids ? !isLinkKey(key) : form === FORMS.rows && isNamespaceKey(key);
  if (hasCopies || form === FORMS.value) return;
  const level = BUCKET_EVENTS.findIndex((width) => last - first < width);
  const output = sink.open(bucketKey(level, Math.floor(first / (BUCKET_EVENTS[level] ?? 1))) + key);
  if (form !== FORMS.rows) writePosting(output, posting, FORMS.log, bytes.subarray(start, end));
  else if (posting.count <= 2) writePosting(output, posting, FORMS.log);
  else {
    const counters = rowsIn(posting).map(({ counter }) => counter);
    writeIdsPosting(output, { index, form: FORMS.log }, counters, () => 0);
  }
}

/** Disjoint ranges of keys that include all back references of some events. */
export function* backReferenceRanges(counters: readonly CounterRange[]): Generator<KeyRange, void, undefined> {
  for (const [level, width] of BUCKET_EVENTS.entries()) {
    let end = 0;
    for (const [first, last] of counters) {
      const from = Math.max(end, Math.floor(first / width) - 1);
      end = Math.floor(last / width) + 1;
      if (from < end) yield { from: bucketKey(level, from), end: bucketKey(level, end), isExact: false };
    }
  }
}

export function referencedKey(backReference: string): string {
  return backReference.slice(BUCKET_KEY_BYTES);
}
