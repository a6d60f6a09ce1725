import { FlotillaError, isErrorCode, isErrorReason } from './errors.ts';

/**
 * An error as plain data, which every transport carries in full. Nodes relay it unchanged, so its property names are
 * part of the peer protocol.
 */
export interface ErrorRecord {
  readonly code: string;
  readonly message: string;
  readonly reason?: string | undefined;
  readonly leader?: string | undefined;
  readonly retryAfterMs?: number | undefined;
  readonly hadNoEffect?: boolean | undefined;
}

export function errorToRecord(error: FlotillaError): ErrorRecord {
  const { code, message, reason, leader, retryAfterMs, hadNoEffect } = error;
  return { code, message, leader, retryAfterMs, hadNoEffect, ...(reason !== undefined && { reason }) };
}

/**
 * Rebuilds an error from its record. Protobuf's default values count as absent. An unknown code from a later release
 * becomes OUTCOME_UNKNOWN, so that it is not mistaken for a definite failure.
 */
export function errorFromRecord(record: ErrorRecord, cause?: unknown): FlotillaError {
  const { reason = '' } = record;
  return new FlotillaError(isErrorCode(record.code) ? record.code : 'OUTCOME_UNKNOWN', record.message, {
    cause,
    reason: isErrorReason(reason) ? reason : undefined,
    leader: record.leader || undefined,
    retryAfterMs: record.retryAfterMs || undefined,
    hadNoEffect: record.hadNoEffect === true,
  });
}
