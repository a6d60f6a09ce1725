import { errorFromRecord, errorToRecord, FlotillaError } from '../../base/index.js';
import type * as proto from './proto.js';

/** The error message with which the 0.1.0 releases reject a batch that has delivery times. */
const UNKNOWN_COLUMN = 'packed.body: not a batch body: it has 11 elements';

/** Encodes the failure of one request within a streaming call. */
export function failureToProto(error: FlotillaError): proto.Failure {
  const { code, message, reason = '', leader = '', retryAfterMs = 0, hadNoEffect = false } = errorToRecord(error);
  return { code, message, reason, leader, retryAfterMs, hadNoEffect };
}

/** The inverse of {@link failureToProto}, for clients. */
export function failureFromProto(failure: proto.Failure): FlotillaError {
  if (failure.message === UNKNOWN_COLUMN)
    return new FlotillaError('UPGRADE_NEEDED', 'a node does not support scheduled delivery; upgrade to 0.2.0 or later');
  return errorFromRecord(failure);
}
