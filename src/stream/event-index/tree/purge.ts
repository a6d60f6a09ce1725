import { ByteSink, firstWhere } from '../../../base/index.ts';
import { joinRows } from '../../../codecs/index.ts';
import { type CounterRange, isIn } from '../../../state-machines/stream/index.ts';
import { namespaceKeyIn, writePage } from '../keys/id-pages.ts';
import { isNamespaceKey, KEY_KINDS, textOf } from '../keys/keys.ts';
import {
  awaitsCopies,
  FORMS,
  type IndexPart,
  idsOf,
  type Posting,
  writeIdsPosting,
  writeRowsPosting,
} from '../keys/posting.ts';
import { hasSnapshots } from '../keys/snapshot-keys.ts';
import type { Purge } from './folder.ts';
import { rowsIn } from './point-lookup.ts';

/** Narrows a purge to one part of an index. Returns undefined if the part has nothing to remove. */
export async function purgeOf(part: IndexPart, { through, counters }: Purge): Promise<Purge | undefined> {
  const own = rangesBetween(counters, part.hasLinks ? 1 : part.firstCounter, part.tail.nextCounter - 1);
  return own.length > 0 || (part.after < through && (await hasSnapshots(part)))
    ? { through, counters: own }
    : undefined;
}

export function rangesBetween(ranges: readonly CounterRange[], first: number, last: number): CounterRange[] {
  if (last < first) return [];
  return ranges.slice(
    firstWhere(ranges, (range) => range[1] >= first),
    firstWhere(ranges, (range) => range[0] > last),
  );
}

/**
 * Encodes a posting without the erased data. The result is empty if nothing remains. Returns undefined if the posting
 * is unchanged. Ids, delivery times and idempotency keys are kept, as they are in the log.
 */
export function purged(posting: Posting, { through, counters }: Purge): Uint8Array | undefined {
  const { key, index, form, first, last } = posting;
  const kind = key.charCodeAt(0);
  if (kind === KEY_KINDS.snapshot) return index < through ? new Uint8Array(0) : undefined;
  if (form === FORMS.value && (kind !== KEY_KINDS.record || posting.start === posting.end)) return undefined;
  const range = counters[firstWhere(counters, (each) => each[1] >= first)];
  if (range === undefined || range[0] > last) return undefined;
  const sink = new ByteSink();
  const isKept = (counter: number): boolean => !isIn(counters, counter);
  if (form === FORMS.rows) writeKeptRows(sink, posting, isKept);
  else if (form === FORMS.value) {
    const keyAt = (counter: number): string | undefined =>
      isKept(counter) ? namespaceKeyIn(posting, counter) : undefined;
    writePage(
      sink,
      posting,
      Array.from({ length: posting.count }, (_, at) => keyAt(first + at)),
    );
  } else {
    const ids = idsOf(posting);
    const kept = [...ids.keys()].filter(isKept);
    const header = { index, form, awaitsCopies: awaitsCopies(posting) };
    if (kept.length > 0) writeIdsPosting(sink, header, kept, (counter) => ids.get(counter) ?? 0);
  }
  return sink.bytes;
}

function writeKeptRows(sink: ByteSink, posting: Posting, isKept: (counter: number) => boolean): void {
  const { key, index } = posting;
  const kept = rowsIn(posting).filter(({ counter }) => isKept(counter));
  if (kept.length === 0) return;
  const { bytes, count } = joinRows(kept, isNamespaceKey(key) ? textOf(key) : undefined);
  const rows = new ByteSink(bytes.byteLength);
  rows.append(bytes, 0, bytes.byteLength);
  writeRowsPosting(sink, { index, count }, rows);
}
