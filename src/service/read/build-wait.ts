/**
 * How a read waits for the build of an index. The TypeScript client gives up on a node whose first response is late,
 * but only a read without a response can be forwarded. So its reads start once no other node can serve them, and wait
 * after that.
 */
import { LIMITS } from '../../base/index.js';
import { IndexNotReady } from '../../stream/index.js';
import type { ReadPlan } from './read-request.js';
import { mayBeShort } from './short-read.js';
import type { ReadParts } from './stepwise-read.js';

/** The longest wait before the first response. Other callers wait until their own timeout. */
export function startWaitMs({ rows, packed, tail }: ReadPlan): number {
  return rows || packed || tail ? LIMITS.indexRetriedWaitMs : Number.POSITIVE_INFINITY;
}

/** Whether a read that has started waits as long as necessary. Otherwise the client soon tries again. */
export function waitsOnceStarted({ plan, stream }: ReadParts): boolean {
  // Only the callers that ask for rows are known to retry.
  return plan.tail || !plan.rows || (stream.group.membership.voters.length === 1 && !isCommandLoad(plan));
}

/** Whether a read should start and then wait, instead of failing with this error. */
export function startsDespite(error: unknown, parts: ReadParts): boolean {
  if (!(error instanceof IndexNotReady) || error.forwardTo !== undefined) return false;
  // A node sets a delay when it no longer expects another replica to take over.
  return waitsOnceStarted(parts) || (error.retryAfterMs !== undefined && !isCommandLoad(parts.plan));
}

/** Commands keep arriving during a build, so their loads would use up the node's limit on open reads. */
function isCommandLoad(plan: ReadPlan): boolean {
  return plan.consistency === 'local' && mayBeShort(plan);
}
