import { LIMITS } from '../../../base/index.ts';
import { type CounterTree, entriesOf, entryAt, treeOf, withEntry } from './counter-tree.ts';

/** The starts within one such fraction of the period share an entry, which has the time of the last of them. */
const ENTRIES_PER_PERIOD = 96;
/** Fewer, because there can be tens of thousands of tenants. */
const TENANT_ENTRIES_PER_PERIOD = 16;

/** Deliveries that started no later than a time, in UTC milliseconds by the clock of the leader that recorded them. */
export type Starts = readonly [lastMs: number, count: number];

/** The used slots of a consumer group's rate limit. In a progress update, `starts` has only the new ones. */
export interface RateUsage {
  /** When the leader wrote the update. */
  readonly atMs: number;
  /** Oldest first. */
  readonly starts: readonly Starts[];
  /** The number of further deliveries that may start without another update. */
  readonly reserved: number;
  /** Only in a progress update: the times of starts that did not happen, because their events were declined. */
  readonly freed?: readonly number[];
}

export function usageAfter(
  before: RateUsage | undefined,
  { freed = [], ...update }: RateUsage,
  perMs: number,
  entries = ENTRIES_PER_PERIOD,
): RateUsage {
  const partOf = (timeMs: number): number => Math.floor(timeMs / (perMs / entries));
  const starts: Starts[] = [];
  for (const [recordedMs, count] of [...(before?.starts ?? []), ...update.starts]) {
    // The clock of an earlier leader may have been ahead.
    const timeMs = Math.min(recordedMs, update.atMs);
    if (timeMs + perMs <= update.atMs) continue;
    const last = starts.at(-1);
    if (last === undefined || partOf(timeMs) > partOf(last[0])) starts.push([timeMs, count]);
    else starts[starts.length - 1] = [Math.max(last[0], timeMs), last[1] + count];
  }
  for (const timeMs of freed) {
    if (timeMs + perMs <= update.atMs) continue;
    // The start is in this entry or a later one, so no other slot becomes free early.
    const at = starts.findIndex(([lastMs]) => lastMs >= timeMs);
    const [lastMs, count] = starts[at] ?? [0, 0];
    if (count > 1) starts[at] = [lastMs, count - 1];
    else if (count === 1) starts.splice(at, 1);
  }
  return { ...update, starts };
}

export type TenantUsage = readonly [tenantHash: string, usage: RateUsage];

/** The used slots of the tenants' rate limits. */
export interface TenantRates {
  /** Sorted by hash. */
  readonly tenants: readonly TenantUsage[];
  /** When the tenants without a recent start were last removed, in UTC milliseconds. */
  readonly prunedMs: number;
}

export interface StoredTenantRates extends Pick<TenantRates, 'prunedMs'> {
  readonly tenants: CounterTree<TenantUsage>;
}

export function tenantRatesAfter(
  before: StoredTenantRates | undefined,
  updates: readonly TenantUsage[],
  { perMs, ackTimeoutMs }: Record<'perMs' | 'ackTimeoutMs', number>,
): StoredTenantRates {
  let tenants = before?.tenants;
  let nowMs = 0;
  for (const [hash, update] of updates) {
    const usage = usageAfter(entryAt(tenants, hash)?.[1], update, perMs, TENANT_ENTRIES_PER_PERIOD);
    tenants = withEntry(tenants, [hash, usage]);
    nowMs = update.atMs;
  }
  const prunedMs = Math.min(before?.prunedMs ?? nowMs, nowMs);
  if (nowMs - prunedMs < perMs / 2) return { tenants, prunedMs };
  const lastStartMs = ({ atMs, starts, reserved }: RateUsage): number =>
    reserved > 0 ? atMs + LIMITS.rateReservationMs + ackTimeoutMs : (starts.at(-1)?.[0] ?? Number.NEGATIVE_INFINITY);
  const recent = entriesOf(tenants).filter(([, usage]) => lastStartMs(usage) + perMs > nowMs);
  return { tenants: treeOf(recent), prunedMs: nowMs };
}
