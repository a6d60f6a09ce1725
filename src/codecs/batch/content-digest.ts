import { isDeepStrictEqual } from 'node:util';
import { crc32 } from 'node:zlib';
import type { Work } from '../../base/index.ts';
import type { BodyReader } from './batch-body.ts';
import { STRING_TYPE } from './payload.ts';

/**
 * The metadata keys that tracing adds to each call. Their values differ between two attempts to append the same events.
 */
export const TRACE_CONTEXT: ReadonlySet<string> = new Set(['traceparent', 'tracestate', 'baggage']);

const EVENTS_AT_ONCE = 128;

/**
 * A CRC-32 that identifies a batch's events regardless of their encoding, the order of their metadata and their trace
 * context. It is stored with idempotency keys, so its definition must not change.
 */
export function digesting(body: BodyReader): Work<number> {
  return digestingForm(body, body);
}

/**
 * The digest of the same request in 0.3.0, which gave a draft's string no content type, and kept the blanks around a
 * CloudEvent's tags. Only `stored`, the batch that first used the key, still has those blanks. 0.3.0 also ignored
 * occurrence times, but ignoring them here would acknowledge a time that is not stored.
 */
export function digestingEarlierForm(body: BodyReader, stored: BodyReader | undefined): Work<number> {
  return digestingForm(body, {
    contentTypeOf: (position) =>
      body.contentTypeOf(position) === STRING_TYPE ? undefined : body.contentTypeOf(position),
    tagsOf: (position) => {
      const tags = body.tagsOf(position);
      if (stored?.count !== body.count || !body.metadataOf(position)?.has('ce-id')) return tags;
      const padded = stored.tagsOf(position);
      const trimmed = new Set(padded?.map((tag) => tag.replace(/^ +| +$/g, '')));
      return isDeepStrictEqual(trimmed, new Set(tags)) ? padded : tags;
    },
  });
}

function* digestingForm(body: BodyReader, form: Pick<BodyReader, 'contentTypeOf' | 'tagsOf'>): Work<number> {
  let digest = 0;
  for (let position = 0; position < body.count; position++) {
    const data = body.dataOf(position);
    const parent = body.parentOf(position);
    const { deliverAt, delayMs } = body.scheduleOf(position);
    const metadata = [...(body.metadataOf(position) ?? [])]
      .filter(([name]) => !TRACE_CONTEXT.has(name))
      .sort(([left], [right]) => (left < right ? -1 : 1));
    const fields = [
      body.namespaceOf(position),
      body.typeOf(position),
      form.contentTypeOf(position),
      form.tagsOf(position) ?? [],
      metadata,
      parent?.counter,
      parent?.actor,
      deliverAt,
      delayMs,
      data.byteLength,
    ];
    const occurredAt = body.occurredAtOf(position);
    if (occurredAt !== undefined) fields.push(occurredAt);
    digest = crc32(JSON.stringify(fields), digest);
    // Skip empty data: zlib resets the checksum if it is given an empty buffer with no backing memory.
    if (data.byteLength > 0) digest = crc32(data, digest);
    if ((position + 1) % EVENTS_AT_ONCE === 0) yield;
  }
  return digest;
}
