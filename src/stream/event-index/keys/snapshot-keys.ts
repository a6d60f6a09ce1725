import { LIMITS } from '../../../base/index.ts';
import type { LogRecord } from '../../../codecs/index.ts';
import {
  type AggregateSnapshot,
  decodeAggregateSnapshot,
  isPurgedSnapshot,
} from '../../../state-machines/stream/index.ts';
import { hashKey, KEY_KINDS } from './keys.ts';
import { firstPosting, type IndexPart, type PostingSink, type Span, writeRecordPosting } from './posting.ts';

/** Indexes a record if it is an aggregate snapshot. The posting's counter is that of the first event in the state. */
export function addSnapshotKey({ kind, index, payload }: LogRecord, sink: PostingSink): void {
  if ((kind !== 'aggregate-snapshot' && kind !== 'attributed-snapshot') || isPurgedSnapshot(payload)) return;
  const { key, firstCounter } = decodeAggregateSnapshot(payload);
  const copy = payload.byteLength > LIMITS.aggregateSnapshotCopyBytes ? undefined : payload;
  writeRecordPosting(sink.open(hashKey(KEY_KINDS.snapshot, key)), index, firstCounter, copy);
}

/**
 * The newest snapshot of a key in a span, or its log index if it has no copy. Undefined if there is none, or if it
 * includes events before `firstCounter`.
 */
export async function newestSnapshot(
  tree: { readonly parts: readonly IndexPart[] },
  key: Uint8Array,
  span: Span,
  firstCounter: number,
): Promise<AggregateSnapshot | number | undefined> {
  const indexKey = hashKey(KEY_KINDS.snapshot, key);
  for (const part of tree.parts.toReversed()) {
    const posting = await firstPosting(part.cursor(), indexKey, span, true);
    if (posting === undefined) continue;
    const { index, first, bytes, start, end } = posting;
    if (first < firstCounter) return undefined;
    // Copied, so that a slow reader does not retain a whole memory table.
    return start === end ? index : decodeAggregateSnapshot(Buffer.from(bytes.subarray(start, end)));
  }
  return undefined;
}

export async function hasSnapshots(part: IndexPart): Promise<boolean> {
  const first = await part.cursor().seek(String.fromCharCode(KEY_KINDS.snapshot));
  return first?.charCodeAt(0) === KEY_KINDS.snapshot;
}
