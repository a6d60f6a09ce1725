import type { ErrorCode, FlotillaError } from '../../base/index.js';

/** The stream does not know the producer, or not as the client does: one without a name goes on as another one. */
export const UNKNOWN_PRODUCER: ReadonlySet<ErrorCode> = new Set([
  'PRODUCER_EXPIRED',
  'PRODUCER_FENCED',
  'SEQUENCE_GAP',
  'SEQUENCE_REUSED',
]);

/** Said only where the stream was looked through for an earlier attempt, and has none. */
export const NOT_THERE: ReadonlySet<ErrorCode> = new Set(['SEQUENCE_REUSED', 'CONDITION_FAILED', 'SCHEMA_VIOLATION']);

/** The batch before this one is not there: it may be on its way. */
export const OUT_OF_TURN: ReadonlySet<ErrorCode> = new Set(['SEQUENCE_GAP', 'PRODUCER_EXPIRED']);

/**
 * It says for certain that nothing was appended, and that the same will be said again; elsewhere, too: not so where a
 * host is of another cluster.
 */
export function isRefusal(error: FlotillaError): boolean {
  return !error.retryable && !error.uncertain && error.code !== 'FOREIGN_NODE';
}

/** The stream was made anew or restored since the producer's last receipt. */
export function isOfAnotherIncarnation({ code, message }: FlotillaError): boolean {
  return code === 'POSITION_MISMATCH' && message.includes('producer.incarnation');
}

export function isOutOfConnections({ code, message }: FlotillaError): boolean {
  return code === 'TOO_MANY_REQUESTS' && message.includes('grpc_connections');
}

/** What a leader says of its open batches when it has lost its place. */
export const LEADS_NO_MORE: ReadonlySet<ErrorCode> = new Set(['NOT_LEADER', 'NO_LEADER', 'OUTCOME_UNKNOWN']);
