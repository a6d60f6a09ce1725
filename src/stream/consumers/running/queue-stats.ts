import type { TenantBacklog } from '../backlog/backlog.ts';
import type { OpenEvent } from '../base/open-event.ts';
import { queueOf } from '../dispatch/queue.ts';
import type { Turns } from '../dispatch/turns.ts';

/** Adds what only the runner knows. */
export function withDeliveries(turns: Turns, counted: TenantBacklog): TenantBacklog {
  const tenant = turns.tenants.named(counted.tenant);
  if (tenant === undefined) return counted;
  const limitedBy = tenant.queues.some((queue) => queue?.wantsTurn) ? turns.reachedLimit(tenant) : undefined;
  return { ...counted, inFlight: tenant.running, ...(limitedBy && { limitedBy }) };
}

/** The number of ready events that the rate limits of their tenants keep back. */
export function throttledCountOf({ levels }: Turns): number {
  let count = 0;
  for (const { throttled } of levels) for (const { readyCount } of throttled) count += readyCount;
  return count;
}

/**
 * Leaves out the events that wait on purpose: for a more urgent priority, or because their tenant has been at a limit
 * since `sinceMs`. A job that has failed is never left out.
 */
export function unexcused(turns: Turns, heads: readonly OpenEvent[], sinceMs: number): OpenEvent[] {
  const unlimited = heads.filter((open) => {
    const { tenant } = queueOf(open);
    const throttledUntilMs = tenant.limiter?.throttledUntilMs ?? Number.NEGATIVE_INFINITY;
    return turns.reachedLimit(tenant) === undefined && throttledUntilMs < sinceMs;
  });
  const urgent = unlimited.reduce((least, open) => Math.min(least, queueOf(open).priority), turns.levels.length);
  const failed = heads.filter(({ history }) => history !== undefined && history.failures > 0);
  return unlimited.filter((open) => queueOf(open).priority === urgent).concat(failed);
}
