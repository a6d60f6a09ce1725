import { FlotillaError, isErrorCode } from '../../base/index.js';
import type * as proto from './proto.js';

/** Why one thing of many on a stream has failed. */
export function failureToProto({ code, message, leader = '', retryAfterMs = 0 }: FlotillaError): proto.Failure {
  return { code, message, leader, retryAfterMs };
}

/** The inverse of {@link failureToProto}. A code that this version doesn't know says nothing certain. */
export function failureFromProto({ code, message, leader, retryAfterMs }: proto.Failure): FlotillaError {
  const known = isErrorCode(code) ? code : 'OUTCOME_UNKNOWN';
  return new FlotillaError(known, message, {
    leader: leader || undefined,
    retryAfterMs: retryAfterMs || undefined,
  });
}
