import { LIMITS } from '../../../base/index.ts';
import type { JobQueue } from './job-queues.ts';

/** Anyone who can append can invent tenants, so a count keeps only the largest of them. */
const TENANTS_MAX = 2 * LIMITS.groupTenants;

/** Numbers of jobs by priority and by tenant. */
export class QueueCounts {
  /** Lacks the priorities without jobs. */
  readonly byPriority: number[] = [];
  readonly byTenant = new Map<string, number>();

  static of(jobs: readonly JobQueue[]): QueueCounts {
    const counts = new QueueCounts();
    for (const { priority, tenant } of jobs) {
      counts.byPriority[priority] = (counts.byPriority[priority] ?? 0) + 1;
      counts.byTenant.set(tenant, (counts.byTenant.get(tenant) ?? 0) + 1);
    }
    return counts;
  }

  static sum(parts: readonly QueueCounts[]): QueueCounts {
    const sum = new QueueCounts();
    for (const { byPriority, byTenant } of parts) {
      byPriority.forEach((count, priority) => {
        sum.byPriority[priority] = (sum.byPriority[priority] ?? 0) + count;
      });
      for (const [tenant, count] of byTenant) sum.byTenant.set(tenant, (sum.byTenant.get(tenant) ?? 0) + count);
    }
    if (sum.byTenant.size > TENANTS_MAX)
      for (const [tenant] of sum.ranked().slice(TENANTS_MAX)) sum.byTenant.delete(tenant);
    return sum;
  }

  /** Largest first. */
  ranked(): [tenant: string, count: number][] {
    return [...this.byTenant].sort((one, other) => other[1] - one[1] || (one[0] < other[0] ? -1 : 1));
  }
}
