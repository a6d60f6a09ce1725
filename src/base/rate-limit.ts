import { ACTIONS, type Action, type RateLimit } from './caller.js';
import { LIMITS } from './limits.js';
import { COUNT_UNITS, DURATION_UNITS, parseQuantity } from './quantities.js';
import { findWord } from './words.js';

/** What stands behind the stroke of a limit, in milliseconds. */
const PERIODS: Readonly<Record<RateLimit['per'], number>> = { s: 1000, m: 60_000, h: 3_600_000 };

const TERM = /^(?:([a-z]+) ?= ?)?([^/=]+)\/ ?1?([a-z]+)(:global)?$/i;
const AMOUNT_MAX = 999_999_999_999;

/** Reads `append=10000/s,1000000/s:global`: a limit that names no kind is for that of the one before it. */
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

/** The inverse of {@link parseRateLimits}, for one of them. */
export function formatRateLimit({ action, amount, per, isGlobal }: RateLimit): string {
  return `${action}=${amount}/${per}${isGlobal ? ':global' : ''}`;
}

/** Whom a limit counts, and what it allows. */
export interface Allotment {
  /** Those of the same name share what it allows. */
  readonly name: string;
  readonly limit: RateLimit;
}

/** What is left of an allotment, at a time; below 0 after something that was larger than all of it. */
interface Bucket {
  readonly left: number;
  readonly atMs: number;
}

/**
 * Token buckets: each holds what its limit allows in one period, and fills at that rate. Of those that nobody has used
 * for longest the surplus is forgotten, which fills them.
 */
export class RateMeter {
  private readonly buckets = new Map<string, Bucket>();

  /** How many are remembered. */
  get size(): number {
    return this.buckets.size;
  }

  /**
   * Takes `cost` from all of them, or from none: then it says which one lacks it, and in how many milliseconds to try
   * again. What costs more than a bucket holds may have a full one, and is paid off later.
   * A cost below zero gives back.
   */
  take(allotments: readonly Allotment[], cost: number, nowMs: number): { by: Allotment; waitMs: number } | undefined {
    const taken: (readonly [name: string, bucket: Bucket])[] = [];
    let refusal: { by: Allotment; waitMs: number } | undefined;
    for (const by of allotments) {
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
      // The one that was used last stands last.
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
