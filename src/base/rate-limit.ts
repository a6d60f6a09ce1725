import { ACTIONS, type Action, type RateLimit } from './caller.ts';
import { LIMITS } from './limits.ts';
import { COUNT_UNITS, DURATION_UNITS, parseQuantity } from './quantities.ts';
import { findWord } from './words.ts';

/** The length of each period, in milliseconds. */
const PERIODS: Readonly<Record<RateLimit['per'], number>> = { s: 1000, m: 60_000, h: 3_600_000 };

const TERM = /^(?:([a-z]+) ?= ?)?([^/=]+)\/ ?1?([a-z]+)(:global)?$/i;
const AMOUNT_MAX = 999_999_999_999;

/**
 * Parses text such as `append=10000/s,1000000/s:global`. A limit without an action uses the action of the previous
 * limit.
 */
export function parseRateLimits(texts: readonly string[]): RateLimit[] {
  let action: Action | undefined;
  return texts
    .flatMap((text) => text.split(','))
    .map((term) => {
      const [, kind, count = '', period = '', scope] = TERM.exec(term.trim()) ?? [];
      if (kind !== undefined) action = findWord(ACTIONS, kind);
      const amount = parseQuantity(count, COUNT_UNITS) ?? 0;
      const periodMs = parseQuantity(`1${period}`, DURATION_UNITS);
      const per = (['s', 'm', 'h'] as const).find((each) => PERIODS[each] === periodMs);
      if (action === undefined || per === undefined || amount < 1 || amount > AMOUNT_MAX)
        throw new Error(
          `${JSON.stringify(term)} is not a valid rate limit; use a form such as append=10000/s, ` +
            `read=600/m or read=9000/h:global with one of these actions: ${ACTIONS.join(', ')}`,
        );
      const limit = { action, amount, per };
      return scope === undefined ? limit : { ...limit, isGlobal: true };
    });
}

/** The inverse of {@link parseRateLimits}, for a single limit. */
export function formatRateLimit({ action, amount, per, isGlobal }: RateLimit): string {
  return `${action}=${amount}/${per}${isGlobal ? ':global' : ''}`;
}

/** A rate limit and the caller or callers that it applies to. */
export interface ScopedRateLimit {
  /** Allotments with the same name share a bucket. */
  readonly name: string;
  readonly limit: RateLimit;
}

/** The tokens left at a given time. Negative after a request that cost more than the bucket's capacity. */
interface Bucket {
  readonly left: number;
  readonly atMs: number;
}

/**
 * Token buckets, each of which holds one period's allowance and refills at that rate. If there are too many, the least
 * recently used ones are evicted, which resets them to full.
 */
export class RateMeter {
  private readonly buckets = new Map<string, Bucket>();

  /** The number of buckets. */
  get size(): number {
    return this.buckets.size;
  }

  /**
   * Takes `cost` from all buckets or from none. On failure, returns the exhausted allotment and the retry delay. A cost
   * above a bucket's capacity is accepted if the bucket is full, and leaves it in debt. A negative cost is a refund.
   */
  take(
    limits: readonly ScopedRateLimit[],
    cost: number,
    nowMs: number,
  ): { by: ScopedRateLimit; waitMs: number } | undefined {
    const taken: (readonly [name: string, bucket: Bucket])[] = [];
    let refusal: { by: ScopedRateLimit; waitMs: number } | undefined;
    for (const by of limits) {
      const { amount, per } = by.limit;
      const name = `${by.name} ${formatRateLimit(by.limit)}`;
      const left = this.leftOf(name, by.limit, nowMs);
      const waitMs = ((Math.min(cost, amount) - left) * PERIODS[per]) / amount;
      if (cost > 0 && waitMs > (refusal?.waitMs ?? 0)) refusal = { by, waitMs };
      taken.push([name, { left: left - cost, atMs: nowMs }]);
    }
    if (refusal !== undefined)
      return { by: refusal.by, waitMs: Math.ceil(Math.max(refusal.waitMs, LIMITS.rateLimitWaitMsMin)) };
    for (const [name, bucket] of taken) {
      // Reinsert to keep the map in LRU order.
      this.buckets.delete(name);
      this.buckets.set(name, bucket);
    }
    for (const name of this.buckets.keys()) {
      if (this.buckets.size <= LIMITS.rateBuckets) break;
      this.buckets.delete(name);
    }
    return undefined;
  }

  private leftOf(name: string, { amount, per }: RateLimit, nowMs: number): number {
    const bucket = this.buckets.get(name);
    if (bucket === undefined) return amount;
    return Math.min(amount, bucket.left + ((nowMs - bucket.atMs) * amount) / PERIODS[per]);
  }
}
