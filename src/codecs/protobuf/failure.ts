import { errorFromRecord, errorToRecord, type FlotillaError } from '../../base/index.ts';
import type * as proto from './proto.ts';

/** Encodes the failure of one request within a streaming call. */
export function failureToProto(error: FlotillaError): proto.Failure {
  const { code, message, reason = '', leader = '', retryAfterMs = 0, hadNoEffect = false } = errorToRecord(error);
  return { code, message, reason, leader, retryAfterMs, hadNoEffect };
}

/** The inverse of {@link failureToProto}, for clients. */
export function failureFromProto(failure: proto.Failure): FlotillaError {
  return errorFromRecord(failure);
}
