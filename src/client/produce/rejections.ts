import type { ErrorCode, FlotillaError } from '../../base/index.js';

/** The stream's producer state is missing or differs from the client's. An unnamed producer switches identity. */
export const UNKNOWN_PRODUCER: ReadonlySet<ErrorCode> = new Set([
  'PRODUCER_EXPIRED',
  'PRODUCER_FENCED',
  'SEQUENCE_GAP',
  'SEQUENCE_REUSED',
]);

/** Codes that a node returns only after checking that no earlier attempt of the batch was appended. */
export const NEVER_APPENDED: ReadonlySet<ErrorCode> = new Set([
  'SEQUENCE_REUSED',
  'CONDITION_FAILED',
  'SCHEMA_VIOLATION',
]);

/** Codes that can mean that the previous batch has not been appended yet. It may still be in flight. */
export const OUT_OF_ORDER: ReadonlySet<ErrorCode> = new Set(['SEQUENCE_GAP', 'PRODUCER_EXPIRED']);

/**
 * Whether the error is a permanent rejection: nothing was appended, and a retry on any node would fail the same way.
 * FOREIGN_NODE is excluded, because another host may belong to the right cluster.
 */
export function isPermanentRejection(error: FlotillaError): boolean {
  return !error.retryable && !error.uncertain && error.code !== 'FOREIGN_NODE';
}

/** The codes with which a leader fails its pending batches when it loses leadership. */
export const LEADERSHIP_LOST: ReadonlySet<ErrorCode> = new Set(['NOT_LEADER', 'NO_LEADER', 'OUTCOME_UNKNOWN']);
