import { invalidArgument } from '../../base/index.js';
import { formatEventId, parseEventId } from '../../event/index.js';
import type { proto } from '../../wire/index.js';
import { checkOptions } from '../arguments.js';
import { timeOf } from '../read/bounds.js';
import { type FilterOptions, filterOf } from '../read/filter-options.js';

/**
 * Where a group begins, or is set back to: with the first event that there is, behind the last, behind one of them, or
 * with the first one that was appended at a time or later.
 */
export type GroupStart =
  | 'beginning'
  | 'end'
  | { readonly after: string }
  /** A number is UTC milliseconds. */
  | { readonly since: Date | number };

/** What a group gets, and how. What is absent has its default. */
export interface GroupOptions extends FilterOptions {
  /**
   * `namespace` (default): events of one namespace one after another; `all`: one at a time, in the order of the stream;
   * `none`: to any member, as fast as it goes.
   */
  readonly order?: 'namespace' | 'all' | 'none' | undefined;
  /** Where a group that is not there yet begins. Default: `beginning`. */
  readonly start?: GroupStart | undefined;
  /** An event that was not answered for within this time comes to another member. Default: 30 s. */
  readonly ackTimeoutMs?: number | undefined;
  /** An event that was delivered so often in vain is parked. Default: 20. */
  readonly maxDeliveries?: number | undefined;
  /** The pause before the second attempt (default: 1 s), which doubles with each up to `backoffMaxMs` (5 min). */
  readonly backoffMs?: number | undefined;
  readonly backoffMaxMs?: number | undefined;
  /** Members hold at most so many events (default, and the most: 65,536), and each of them so many (1,000). */
  readonly maxInFlight?: number | undefined;
  readonly maxInFlightPerMember?: number | undefined;
}

/** Their positions, less one, are the protocol's numbers. */
export const ORDERS = ['namespace', 'all', 'none'] as const;

const FILTER = ['glob', 'exclude', 'type', 'where', 'ignoreCase'] as const satisfies readonly (keyof FilterOptions)[];

/** What is absent has its default in a new group, and stays as it is in one that is there. A filter is one. */
export function settingsOf(options: GroupOptions): proto.GroupSettings {
  const { order, ackTimeoutMs = 0, maxDeliveries = 0, backoffMs = 0, backoffMaxMs = 0 } = options;
  const { maxInFlight = 0, maxInFlightPerMember = 0 } = options;
  if (order !== undefined && !ORDERS.includes(order))
    throw invalidArgument(`order: ${String(order)} is not known; use ${ORDERS.join(', ')}`);
  return {
    filter: FILTER.some((name) => options[name] !== undefined) ? filterOf(options) : undefined,
    order: order === undefined ? 0 : ORDERS.indexOf(order) + 1,
    ...{ ackTimeoutMs, maxDeliveries, backoffMs, backoffMaxMs, maxInFlight, maxInFlightPerMember },
  };
}

/** `incarnation`: of the stream that an id is from, where that is known. */
export function startOf(start: GroupStart | undefined, incarnation: string): proto.GroupStart {
  if (start === undefined || start === 'beginning') return { start: undefined, incarnation };
  if (start === 'end') return { start: { $case: 'end', value: true }, incarnation };
  checkOptions(start, {}, 'start');
  if ('after' in start)
    return { start: { $case: 'afterId', value: formatEventId(parseEventId(start.after, 'start.after')) }, incarnation };
  const sinceMs = timeOf(start.since, 'start.since');
  if (sinceMs === undefined) throw invalidArgument('start: use beginning, end, { after: ID } or { since: TIME }');
  return { start: { $case: 'sinceMs', value: sinceMs }, incarnation };
}
