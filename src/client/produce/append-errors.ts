import { FlotillaError } from '../../base/index.js';
import type { Batch } from './batch.js';

export const STOPPED = 'the call was aborted by its signal';

export function stoppedUnsent(): FlotillaError {
  return new FlotillaError('CANCELLED', `not appended: ${STOPPED}`);
}

export function unknownOutcome({ number }: Batch, isNamed: boolean, why: string, cause: unknown): FlotillaError {
  const what = isNamed
    ? `the outcome of batch ${number?.sequence} is unknown; append the same events again`
    : 'the events may have been appended, or may still be';
  return new FlotillaError('OUTCOME_UNKNOWN', `${what}: ${why}`, { cause });
}
