import { asciiBytes } from '../../base/index.js';
import { progressIn } from '../../event/index.js';
import { decodeProgress, type GroupProgress, hasEventContent } from '../../machine/stream/index.js';
import type { LogRecord } from '../../wire/index.js';

const QUOTING_FIELDS = (['reports', 'deferred'] satisfies (keyof GroupProgress)[]).map((name) =>
  asciiBytes(`${name}":`),
);

/**
 * Whether a record holds derived data that every erasure removes, or may have held some before a purge. This runs for
 * each append, so it decodes progress only if that has one of the fields.
 */
export function mayQuoteEvents({ kind, payload, purgedBy }: LogRecord): boolean {
  if (purgedBy !== undefined || kind === 'aggregate-snapshot' || kind === 'attributed-snapshot') return true;
  if (kind !== 'events') return false;
  return progressIn(payload).some((body) => {
    const text = Buffer.from(body.buffer, body.byteOffset, body.byteLength);
    if (QUOTING_FIELDS.every((field) => text.indexOf(field) === -1)) return false;
    try {
      return hasEventContent(decodeProgress(body), false);
    } catch {
      // Applying the record reports an unknown format. Storing it must not fail.
      return true;
    }
  });
}
