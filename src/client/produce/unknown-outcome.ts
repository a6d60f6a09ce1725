import type { FlotillaError } from '../../base/index.js';
import { warnIfRejected } from '../options/callbacks.js';
import type { DeprecatedClientOptions } from '../options/deprecated-options.js';
import { unknownOutcome } from './append-errors.js';
import type { Batch } from './batch.js';
import type { PendingBatches } from './pending-batches.js';

/**
 * Applies `onUnknown` and `onRetry` to a batch whose last attempt had an unknown outcome. Returns true if it rejected
 * the batch's calls.
 */
export function applyOnUnknown(
  { onUnknown, onRetry }: DeprecatedClientOptions,
  pending: PendingBatches,
  batch: Batch,
  cause: FlotillaError,
): boolean {
  if (onUnknown === 'fail') {
    batch.reject(unknownOutcome(batch, false, cause.message, cause), pending.settled);
    return true;
  }
  // Deferred, so that a callback that throws or produces cannot interrupt the sender.
  if (onRetry !== undefined && batch.hasPendingCalls)
    queueMicrotask(() => warnIfRejected('onRetry', onRetry({ events: batch.packed.count, cause })));
  return false;
}
