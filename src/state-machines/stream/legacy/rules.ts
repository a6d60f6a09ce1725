import { asciiText } from '../../../base/index.ts';
import type { CommittedRecord } from '../../state-machine.ts';

/*
 * Release 0.1.0a wrote the same producer records as later releases, but applied them by other rules. Records cannot be
 * rewritten, so the log itself marks the range that needs the legacy rules. Replicas and backups inherit the marks.
 *
 * The range starts at a configuration record with an `activeVersion`. Only 0.1.0a wrote that key, and always before
 * its first producer or settings record. The range ends at the first record of a later release: either the no-op that
 * opens a migrated leader's term, or the configuration that an offline restore or recovery appends.
 */

/** Payload of a no-op that replaces a legacy configuration, in a log restored into a running cluster. */
export const LEGACY_RULES_START: Uint8Array = Uint8Array.of(1);

/** Payload of a no-op that ends the range of legacy rules. It has no effect outside that range. */
export const LEGACY_RULES_END: Uint8Array = Uint8Array.of(2);

/** The producer rules that a record selects, or undefined if it leaves them unchanged. */
export function rulesAfter(record: Pick<CommittedRecord, 'kind' | 'payload'>): 'legacy' | 'current' | undefined {
  const { kind, payload } = record;
  if (kind === 'configuration') return asciiText(payload).includes(',"activeVersion":') ? 'legacy' : 'current';
  if (kind !== 'no-op' || payload.byteLength !== 1) return undefined;
  return payload[0] === LEGACY_RULES_START[0] ? 'legacy' : 'current';
}

/** Whether an encoded stream state lies inside the range of legacy rules. Only such states contain no newline. */
export function isLegacyState(state: Uint8Array): boolean {
  return !state.includes(0x0a);
}
