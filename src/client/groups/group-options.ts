import {
  GROUP_ORDERS,
  GROUP_SETTING_NAMES,
  invalidArgument,
  mapSettings,
  SHARED_SETTING_NAMES,
} from '../../base/index.js';
import { formatEventId, parseEventId } from '../../event/index.js';
import type { proto } from '../../wire/index.js';
import { wordOf } from '../arguments.js';
import { optionsCheck } from '../option-check.js';
import { timeOf } from '../read/bounds.js';
import { FILTER_KINDS, type FilterOptions, storedFilterOf } from '../read/filter-options.js';
import { warnOnce } from '../warnings.js';
import { durationOf, wholeNumberOf } from './numbers.js';

/**
 * A consumer group's position: the first retained event, the end of the stream, after an event id, or the first event
 * appended at or after a time.
 */
export type GroupStart =
  | 'beginning'
  | 'end'
  | { readonly after: string }
  /** A number is interpreted as Unix milliseconds. */
  | { readonly since: Date | number | string };

/** A consumer group's filter and delivery settings. */
export interface GroupOptions extends FilterOptions {
  /**
   * `namespace` (default) delivers each namespace's events one at a time. `all` delivers one event at a time in stream
   * order. `none` delivers concurrently in any order.
   */
  readonly order?: 'namespace' | 'all' | 'none' | undefined;
  /** The start position of a new consumer group. Default: `beginning`. */
  readonly start?: GroupStart | undefined;
  /** An event is redelivered if it is not settled within this time after its handler starts. Default: 30 s. */
  readonly ackTimeoutMs?: number | undefined;
  /** An event is parked after this many failed deliveries. Default: 20. */
  readonly maxDeliveries?: number | undefined;
  /** The first retry delay (default: 1 s). It doubles with each attempt, up to `backoffMaxMs` (5 min). */
  readonly backoffMs?: number | undefined;
  readonly backoffMaxMs?: number | undefined;
  /** The limit on unsettled events per group (default and maximum: 65,536). The per-consumer default is 1,000. */
  readonly maxInFlight?: number | undefined;
  readonly maxInFlightPerMember?: number | undefined;
}

export const DELIVERY_KINDS = {
  ...FILTER_KINDS,
  order: 'string',
  ...mapSettings(SHARED_SETTING_NAMES, () => 'any'),
} as const;
const SETTINGS = { ...DELIVERY_KINDS, ...mapSettings(GROUP_SETTING_NAMES, () => 'any') } as const;

/** Keys of `info()` that are not settings. */
export const PROGRESS_KEYS = [
  ...'name generation paused members lag inFlight acknowledged parked skipped redelivered'.split(' '),
  ...'backlog backlogAgeMs backlogComplete backlogCountedThrough'.split(' '),
];

export const checkGroupOptions = optionsCheck<GroupOptions>(
  { ...SETTINGS, start: 'any' },
  { echoed: PROGRESS_KEYS, shared: ['concurrency', 'prefetch'] },
);

export const GROUP_OPTION_KEYS = [...Object.keys(SETTINGS), 'start'];

export const checkGroupChanges = optionsCheck<Omit<GroupOptions, 'start'>>(SETTINGS, { echoed: PROGRESS_KEYS });

const checkStart = optionsCheck<{ after: unknown; since: unknown }>({ after: 'string', since: 'any' });

const FILTER = Object.keys(FILTER_KINDS) as (keyof FilterOptions)[];

/**
 * Converts options to protocol settings. An omitted setting gets its default in a new consumer group, and is unchanged
 * in an existing one. The filter options together count as one setting.
 */
export function settingsOf(options: GroupOptions): proto.GroupSettings {
  // The protocol reads 0 as an absent setting.
  for (const [name, value] of Object.entries(options))
    if (value === 0 && name in SETTINGS) warnOnce(`${name}: 0 is ignored; the smallest value is 1`);
  const order = wordOf(options.order, GROUP_ORDERS, 'order');
  return {
    filter: FILTER.some((name) => options[name] !== undefined) ? storedFilterOf(options) : undefined,
    order: order === undefined ? 0 : GROUP_ORDERS.indexOf(order) + 1,
    ...mapSettings(GROUP_SETTING_NAMES, (name, { kind }) => {
      const { [name]: value = 0 } = options;
      return kind === 'duration' ? durationOf(value, name) : wholeNumberOf(value, name);
    }),
  };
}

/** `incarnation` is the stream incarnation that an `after` id belongs to, or empty if unknown. */
export function startOf(start: GroupStart | undefined, incarnation: string): proto.GroupStart {
  if (start === undefined || typeof start === 'string') {
    const isEnd = wordOf(start, ['beginning', 'end'], 'start') === 'end';
    return { start: isEnd ? { $case: 'end', value: true } : undefined, incarnation };
  }
  checkStart(start, 'start');
  if ('after' in start && 'since' in start && start.since !== undefined)
    throw invalidArgument('start: specify either after or since');
  if ('after' in start)
    return { start: { $case: 'afterId', value: formatEventId(parseEventId(start.after, 'start.after')) }, incarnation };
  const sinceMs = timeOf(start.since, 'start.since');
  if (sinceMs === undefined) throw invalidArgument('start: use beginning, end, { after: ID } or { since: TIME }');
  return { start: { $case: 'sinceMs', value: sinceMs }, incarnation };
}
