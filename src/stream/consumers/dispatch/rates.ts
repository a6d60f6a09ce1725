import type { GroupRateLimit } from '../../../base/index.ts';
import { type ConsumerGroup, rateLimitOf } from '../../../state-machines/stream/index.ts';
import type { ConsumerState } from '../base/consumer.ts';
import type { OpenEvent } from '../base/open-event.ts';
import { RateLimiter } from './rate-limiter.ts';
import type { RateWindow } from './rate-window.ts';
import type { RunnerContext } from './runner-context.ts';

interface RatesOptions {
  /** Whether the tenant with this hash has jobs, and so may be holding its limiter. */
  readonly hasJobs: (hash: string) => boolean;
  /** Called when a slot of that tenant may be free. */
  readonly onTenantRoom: (hash: string) => void;
}

/** `forgetUnused` visits every window, so it runs after one new limiter for this number of windows. */
const WINDOWS_PER_NEW_LIMITER = 8;

/**
 * Limits the rates of a consumer group and of each tenant. It outlives a change of the queues, as deliveries do.
 *
 * A tenant has a `RateWindow`, which remembers its starts of the last period, and a `RateLimiter`, which tracks its
 * deliveries and reservations. Both must outlast the tenant's last job: the limiter until those have ended, and the
 * window until it is empty, or the next job would get a full allowance. `forgetUnused` drops them after that. Only new
 * limiters add to the memory, so they also trigger it, and each one pays for a constant share of the work.
 */
export class Rates {
  /** That of the whole consumer group. */
  limiter: RateLimiter | undefined = undefined;
  tenantLimit: GroupRateLimit | undefined = undefined;
  private readonly context: RunnerContext;
  private readonly options: RatesOptions;
  /** By the tenant's hash. */
  private readonly limiters = new Map<string, RateLimiter>();
  /** The tenant's limiter for each delivery whose start is not certain yet. */
  private readonly sentBy = new Map<OpenEvent, RateLimiter>();
  /** The number of limiters that were created since the last `forgetUnused`. */
  private newLimiters = 0;

  constructor(context: RunnerContext, options: RatesOptions) {
    this.context = context;
    this.options = options;
  }

  /** The number of rate-limited tenants whose starts are remembered. */
  get tenantCount(): number {
    return this.tenantLimit === undefined ? 0 : this.context.rateWindows.tenants.size;
  }

  /** Follows the consumer group's settings. */
  update(group: ConsumerGroup): void {
    const { rateWindows } = this.context;
    this.tenantLimit = group.settings.fairness?.rateLimit;
    if (this.tenantLimit === undefined) this.stopTenants();
    else {
      rateWindows.restoreTenants(group, this.tenantLimit.perMs);
      for (const limiter of this.limiters.values()) limiter.limit = this.tenantLimit;
    }
    const limit = rateLimitOf(group);
    if (limit === undefined) {
      this.limiter?.stop();
      this.limiter = undefined;
    } else if (this.limiter !== undefined) this.limiter.limit = limit;
    else this.limiter = this.newLimiter(limit, rateWindows.ofGroup(group));
  }

  /** Drops the idle limiters and empty windows of the tenants without jobs. */
  forgetUnused(): void {
    const { tenantLimit, limiters } = this;
    if (tenantLimit === undefined) return;
    const { rateWindows, clock } = this.context;
    const nowMs = clock.nowMs();
    for (const [hash, window] of rateWindows.tenants) {
      const limiter = limiters.get(hash);
      if (this.options.hasJobs(hash) || limiter?.isIdle === false) continue;
      limiter?.stop();
      limiters.delete(hash);
      if (window.isUnused(tenantLimit, nowMs)) rateWindows.tenants.delete(hash);
    }
    this.newLimiters = 0;
  }

  /** The result is valid for as long as the tenant has jobs. */
  limiterOf(hash: string): RateLimiter | undefined {
    const { tenantLimit, limiters } = this;
    if (tenantLimit === undefined || limiters.has(hash)) return limiters.get(hash);
    this.newLimiters++;
    if (this.newLimiters * WINDOWS_PER_NEW_LIMITER > this.tenantCount) this.forgetUnused();
    return limiters.getOrInsert(hash, this.newLimiter(tenantLimit, this.context.rateWindows.ofTenant(hash), hash));
  }

  sentForTenant(open: OpenEvent, member: ConsumerState, limiter: RateLimiter): void {
    limiter.sent([open], member);
    limiter.reservations?.save();
    this.sentBy.set(open, limiter);
  }

  /** See `RateLimiter.started`. */
  started(events: readonly OpenEvent[]): void {
    this.limiter?.started(events);
    if (this.sentBy.size > 0) for (const open of events) this.take(open)?.started([open]);
  }

  /** See `RateLimiter.returned`. */
  returned(open: OpenEvent, isDeclined: boolean): void {
    this.limiter?.returned(open, isDeclined);
    this.take(open)?.returned(open, isDeclined);
  }

  stop(): void {
    this.limiter?.stop();
    this.stopTenants();
  }

  private stopTenants(): void {
    for (const limiter of this.limiters.values()) limiter.stop();
    this.limiters.clear();
    this.sentBy.clear();
  }

  private newLimiter(limit: GroupRateLimit, window: RateWindow, hash?: string): RateLimiter {
    const { clock, progress, runner, memory } = this.context;
    const onRoom = (): void => {
      if (hash !== undefined) this.options.onTenantRoom(hash);
      runner.plan();
    };
    return new RateLimiter(limit, { clock, progress, runner, memory, window, tenant: hash, onRoom });
  }

  private take(open: OpenEvent): RateLimiter | undefined {
    const limiter = this.sentBy.get(open);
    this.sentBy.delete(open);
    return limiter;
  }
}
