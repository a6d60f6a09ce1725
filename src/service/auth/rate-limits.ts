import {
  type Action,
  type Caller,
  type CallMeter,
  FlotillaError,
  formatRateLimit,
  type RateLimit,
  RateMeter,
  type ScopedRateLimit,
} from '../../base/index.ts';
import type { Metrics } from '../../telemetry/index.ts';

export interface RateLimitsOptions {
  /** This node's per-caller and global limits. */
  readonly limits: readonly RateLimit[];
  readonly metrics: Pick<Metrics, 'rateLimited'>;
}

/** Enforces rate limits. Each node counts usage independently. */
export class RateLimits {
  private readonly options: RateLimitsOptions;
  private readonly used = new RateMeter();

  constructor(options: RateLimitsOptions) {
    this.options = options;
  }

  /** Attaches a meter for one call to the caller, if any limit is configured. */
  readonly metered = (caller: Caller): Caller => {
    const { rateLimits = [] } = caller;
    const isLimited = this.options.limits.length + rateLimits.length > 0;
    return isLimited ? { ...caller, meter: this.meterOf(caller) } : caller;
  };

  private meterOf(caller: Caller): CallMeter {
    const counted = new Set<Action>();
    return {
      call: (action) => {
        if (counted.has(action)) return;
        this.count(caller, action, 1);
        counted.add(action);
      },
      events: (count) => this.count(caller, 'append', count),
      appendLimits: () => this.limitsOf(caller, 'append').map(({ limit }) => limit),
      again: () => this.meterOf(caller),
    };
  }

  private count(caller: Caller, action: Action, cost: number): void {
    const refusal = this.used.take(this.limitsOf(caller, action), cost, performance.now());
    if (refusal === undefined) return;
    const { by, waitMs: retryAfterMs } = refusal;
    this.options.metrics.rateLimited.inc({ action });
    throw new FlotillaError(
      'TOO_MANY_REQUESTS',
      `${by.name} exceeded the rate limit ${formatRateLimit(by.limit)} on this node; ` +
        `nothing was done: try again in ${(retryAfterMs / 1000).toFixed(1)} s`,
      { retryAfterMs },
    );
  }

  /** The account's own limits override the node's per-caller limits. */
  private limitsOf({ principal, rateLimits = [] }: Caller, action: Action): ScopedRateLimit[] {
    const isOf = (limit: RateLimit): boolean => limit.action === action;
    const ofNode = this.options.limits.filter(isOf);
    const own = rateLimits.filter(isOf);
    const each = own.length > 0 ? own : ofNode.filter(({ isGlobal }) => !isGlobal);
    return [
      ...each.map((limit) => ({ name: principal, limit })),
      ...ofNode.filter(({ isGlobal }) => isGlobal).map((limit) => ({ name: 'all callers together', limit })),
    ];
  }
}
