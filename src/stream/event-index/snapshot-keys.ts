import { ByteSource, LIMITS } from '../../base/index.js';
import { type AggregateSnapshot, decodeAggregateSnapshot } from '../../machine/stream/index.js';
import type { LogRecord } from '../../wire/index.js';
import { appendChecksum } from './block.js';
import { IndexFault } from './folder.js';
import { KEY_KINDS } from './keys.js';
import { firstPosting, type IndexPart, type Posting, type Span } from './posting.js';
import { type CopyTarget, KeyEntry } from './record-keys.js';

/** The posting of an aggregate snapshot. Its counter is that of the first event in the state. */
export function snapshotEntry({ index, payload }: LogRecord, { sink, address, seed }: CopyTarget): KeyEntry {
  const { key, firstCounter } = decodeAggregateSnapshot(payload);
  const entry = new KeyEntry(indexKeyOf(key), index);
  entry.add(firstCounter, 0);
  if (payload.byteLength > LIMITS.aggregateSnapshotCopyBytes) return entry;
  const start = sink.byteLength;
  sink.prefixed(payload);
  appendChecksum(sink, start, seed);
  entry.address = address + start;
  entry.length = sink.byteLength - start;
  return entry;
}

/**
 * The newest snapshot of a key in a span, or its log index if it has no copy. Undefined if there is none, or if it
 * includes events before `firstCounter`.
 */
export async function newestSnapshot(
  tree: { readonly parts: readonly IndexPart[]; verifiedCopy(posting: Posting): Promise<Uint8Array> },
  key: Uint8Array,
  span: Span,
  firstCounter: number,
): Promise<AggregateSnapshot | number | undefined> {
  const indexKey = indexKeyOf(key);
  for (const part of tree.parts.toReversed()) {
    const posting = await firstPosting(part.cursor(), indexKey, span, true);
    if (posting === undefined) continue;
    if (posting.first < firstCounter) return undefined;
    if (posting.length === 0) return posting.index;
    const snapshot = decodeAggregateSnapshot(new ByteSource(await tree.verifiedCopy(posting)).prefixed());
    if (Buffer.compare(snapshot.key, key) === 0) return snapshot;
    throw new IndexFault('corrupt', `the copy of record ${posting.index} contains another snapshot`);
  }
  return undefined;
}

function indexKeyOf(key: Uint8Array): string {
  return String.fromCharCode(KEY_KINDS.snapshot, ...key);
}
