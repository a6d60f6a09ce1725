import { FlotillaError } from '../../base/index.js';
import type { Batch } from './batch.js';

export const STOPPED = 'the call was aborted by its signal';

export function abortedBeforeSend(): FlotillaError {
  return new FlotillaError('CANCELLED', `not appended: ${STOPPED}`);
}

export function unknownOutcome({ number }: Batch, isNamed: boolean, why: string, cause: unknown): FlotillaError {
  const what = isNamed
    ? `the outcome of batch ${number?.sequence} is unknown; append the same events again`
    : 'the events may have been appended, or may still be';
  return new FlotillaError('OUTCOME_UNKNOWN', `${what}: ${why}`, { cause });
}

/** The error for a call that has too little time left to be sent. `last` is the failure that delayed it, if any. */
export function tooLateToSend(last: FlotillaError | undefined): FlotillaError {
  const why = last === undefined ? 'events are produced faster than the cluster commits them' : last.message;
  const code = last === undefined ? 'TOO_MANY_REQUESTS' : last.retryable ? last.code : 'UNREACHABLE';
  const message = `not appended: too little of the timeout was left to send the events: ${why}`;
  const reason = code === last?.code ? last.reason : undefined;
  return new FlotillaError(code, message, { cause: last, reason, leader: last?.leader });
}
