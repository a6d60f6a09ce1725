import { errorFromRecord, errorToRecord, FlotillaError } from '../../base/index.js';
import type * as proto from './proto.js';

/** The messages with which earlier releases reject an append that uses a later feature. */
const UNSUPPORTED: readonly (readonly [message: RegExp, feature: string, release: string])[] = [
  [/^packed\.body: not a batch body: it has 11 elements$/, 'scheduled delivery', '0.2.0'],
  [/^packed\.body: not a batch body: it has 1[23] elements$/, 'tags', '0.3.0'],
  [/^conditions\[\d+\]\.globs: 0 patterns; specify 1 to 16$/, 'a condition with a query', '0.3.0'],
];

/** Encodes the failure of one request within a streaming call. */
export function failureToProto(error: FlotillaError): proto.Failure {
  const { code, message, reason = '', leader = '', retryAfterMs = 0, hadNoEffect = false } = errorToRecord(error);
  return { code, message, reason, leader, retryAfterMs, hadNoEffect };
}

/** The inverse of {@link failureToProto}, for clients. */
export function failureFromProto(failure: proto.Failure): FlotillaError {
  return upgradeErrorFor(failure) ?? errorFromRecord(failure);
}

/** Returns UPGRADE_NEEDED if the error is an earlier release's rejection of a feature that it lacks. */
export function upgradeErrorFor({ message }: { readonly message: string }): FlotillaError | undefined {
  const [, feature, release] = UNSUPPORTED.find(([pattern]) => pattern.test(message)) ?? [];
  if (feature === undefined) return undefined;
  return new FlotillaError('UPGRADE_NEEDED', `a node does not support ${feature}; upgrade to ${release} or later`);
}
