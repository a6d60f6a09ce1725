import { idempotencyKeysIn } from '../../event/index.js';
import type { LogRecord } from '../../wire/index.js';
import { hashKey, KEY_KINDS } from './keys.js';
import { firstPosting, type IndexPart, type PostingSink, type Span, writeRecordPosting } from './posting.js';

export function addIdempotencyKeys(record: LogRecord, sink: PostingSink): void {
  for (const hash of idempotencyKeysIn(record))
    writeRecordPosting(sink.open(hashKey(KEY_KINDS.idempotency, hash)), record.index);
}

/** The log index of the first indexed record in a span that holds an idempotency key. */
export async function recordWithKey(
  parts: readonly IndexPart[],
  hash: Uint8Array,
  span: Span,
): Promise<number | undefined> {
  const key = hashKey(KEY_KINDS.idempotency, hash);
  for (const part of parts) {
    if (part.after >= span.to || part.tail.index < span.from) continue;
    const posting = await firstPosting(part.cursor(), key, span);
    if (posting !== undefined) return posting.index;
  }
  return undefined;
}
