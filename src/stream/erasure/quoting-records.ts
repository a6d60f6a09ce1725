import { asciiBytes } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import { progressIn } from '../../event/index.ts';
import { decodeProgress, type GroupProgress, hasEventContent } from '../../state-machines/stream/index.ts';

const COLON = 0x3a;
const QUOTING_FIELDS = (['reports', 'deferred'] satisfies (keyof GroupProgress)[]).map((name) =>
  asciiBytes(`${name}":`),
);

/**
 * Whether a record holds derived data that every erasure removes, or may have held some before a purge. This runs for
 * each append, so it decodes progress only if that has one of the fields.
 */
export function mayQuoteEvents({ kind, payload, purgedBy }: LogRecord): boolean {
  if (purgedBy !== undefined || kind === 'aggregate-snapshot' || kind === 'attributed-snapshot') return true;
  if (kind !== 'events') return kind === 'job-failures';
  return progressIn(payload).some((body) => {
    if (!hasQuotingField(body)) return false;
    try {
      return hasEventContent(decodeProgress(body), false);
    } catch {
      // Applying the record reports an unknown format. Storing it must not fail.
      return true;
    }
  });
}

/** Progress is about 100 bytes long, for which a loop costs less than a native search. */
function hasQuotingField(body: Uint8Array): boolean {
  for (let at = 0; at < body.length; at++) {
    if (body[at] !== COLON) continue;
    for (const field of QUOTING_FIELDS) {
      let matched = 1;
      while (matched < field.length && body[at - matched] === field[field.length - 1 - matched]) matched++;
      if (matched === field.length) return true;
    }
  }
  return false;
}
