import type { LogRecord } from '../../../codecs/index.ts';
import { idempotencyKeysIn } from '../../../event/index.ts';
import { hashKey, KEY_KINDS } from './keys.ts';
import { firstPosting, type IndexPart, type PostingSink, type Span, writeRecordPosting } from './posting.ts';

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
  // Most keys are new, so every part must be read. Concurrent reads wait for the disk only once.
  const indexes = await Promise.all(
    parts
      .filter(({ after, tail }) => after < span.to && tail.index >= span.from)
      .map(async (part) => (await firstPosting(part.cursor(), key, span))?.index),
  );
  return indexes.find((index) => index !== undefined);
}
