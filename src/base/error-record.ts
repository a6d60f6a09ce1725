import { FlotillaError, isErrorCode } from './errors.js';

/**
 * An error as plain data, which every transport carries in full. Nodes relay it as it is, so its property names are
 * part of the peer protocol. Earlier releases omit and ignore the optional ones on some paths.
 */
export interface ErrorRecord {
  readonly code: string;
  readonly message: string;
  readonly leader?: string | undefined;
  readonly retryAfterMs?: number | undefined;
  readonly hadNoEffect?: boolean | undefined;
}

export function errorToRecord({ code, message, leader, retryAfterMs, hadNoEffect }: FlotillaError): ErrorRecord {
  return { code, message, leader, retryAfterMs, hadNoEffect };
}

/** Protobuf's defaults count as absent. A code of a later release must not be mistaken for a definite failure. */
export function errorFromRecord(record: ErrorRecord, cause?: unknown): FlotillaError {
  return new FlotillaError(isErrorCode(record.code) ? record.code : 'OUTCOME_UNKNOWN', record.message, {
    cause,
    leader: record.leader || undefined,
    retryAfterMs: record.retryAfterMs || undefined,
    hadNoEffect: record.hadNoEffect === true,
  });
}
