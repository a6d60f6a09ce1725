import { type FlotillaError, invalidArgument } from '../../base/index.js';
import { checkChannelName } from '../../event/index.js';
import { proto } from '../../wire/index.js';
import { checkOptions } from '../arguments.js';
import { countOf, idOf, timeOf } from './bounds.js';
import { type FilterOptions, filterOf } from './filter-options.js';

/** What to read of a stream, and how. */
export interface ReadOptions extends FilterOptions {
  /** The name of a channel, whose filter counts: then there is no other. Once it is deleted, the read ends. */
  readonly channel?: string | undefined;
  /** Begin with the first event after this id (25 digits, or `counter.actor`); without it from the start. */
  readonly startAfter?: string | undefined;
  /** Begin with this event itself; in place of `startAfter`. */
  readonly startAt?: string | undefined;
  /** End before this event, or … */
  readonly endBefore?: string | undefined;
  /** … with it; in place of `endBefore`. Neither in a tail. */
  readonly endAt?: string | undefined;
  /**
   * Only events appended at this time or later (UTC milliseconds, or a Date), by log time: the latest timestamp of an
   * event and all before it. It never goes back, as timestamps may when another node begins to lead; so what is `since`
   * a time and what is `until` it is everything, and nothing is both.
   */
  readonly since?: number | Date | undefined;
  /** Only events appended earlier than this. Not in a tail. */
  readonly until?: number | Date | undefined;
  /** Newest first; bounds mean the same, `limit` the newest so many. Not in a tail. */
  readonly backwards?: boolean | undefined;
  /** End after so many events; none or 0: no limit. */
  readonly limit?: number | undefined;
  /**
   * Begin with the last so many of the selected events; in a tail, go on from there. None or 0: begin with the first.
   */
  readonly last?: number | undefined;
  /**
   * Return only the newest event of each namespace, as of the end of the read. `type` and `where` then filter those
   * events. With `tail`, every later event follows. Fails with UPGRADE_NEEDED if a node is older than 0.2.0.
   *
   * @example
   * for await (const event of client.read({ glob: '/prices/*', latest: true })) show(event.namespace, event.json());
   */
  readonly latest?: boolean | undefined;
  /** Only in a tail: begin after the end of the stream, with what comes from now on. */
  readonly fromNow?: boolean | undefined;
  /**
   * In a tail: also events that are not stored, as they come, from `onCaughtUp` on. Their `id` is empty, and they count
   * neither for `limit` nor as a position to go on from.
   */
  readonly nonDurable?: boolean | undefined;
  /** So many events that are not stored were dropped, because they were not taken soon enough. */
  readonly onDropped?: ((count: number) => void) | undefined;
  /** Go on with new events instead of ending where the stream ended when the read began. */
  readonly tail?: boolean | undefined;
  /**
   * How sure the end must be. Without it: confirmed with a majority where that can be had; `onStarted` tells.
   * `confirmed`: else the read fails with NO_LEADER. `local`: what the node at hand knows to be committed.
   */
  readonly consistency?: 'confirmed' | 'local' | undefined;
  /** What the read stands on; once, before the first event. */
  readonly onStarted?: ((started: ReadStarted) => void) | undefined;
  /** Only in a tail: everything there was at its start has been delivered. Called again after each `onReconnect`. */
  readonly onCaughtUp?: (() => void) | undefined;
  /** The connection was lost, or its node refused; the read goes on elsewhere. */
  readonly onReconnect?: ((cause: FlotillaError) => void) | undefined;
  /** Ends the read with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

/** Those that are checked for nothing but their type; the others say more of what is wrong. */
const OPTIONS = {
  channel: 'string',
  ignoreCase: 'boolean',
  startAfter: 'string',
  startAt: 'string',
  endBefore: 'string',
  endAt: 'string',
  backwards: 'boolean',
  latest: 'boolean',
  fromNow: 'boolean',
  nonDurable: 'boolean',
  onDropped: 'function',
  tail: 'boolean',
  onStarted: 'function',
  onCaughtUp: 'function',
  onReconnect: 'function',
  signal: 'signal',
} as const;

export interface ReadStarted {
  /** Whether a majority confirmed the end. */
  readonly confirmed: boolean;
  /** Id of the last event there was when the read began; undefined for an empty stream. */
  readonly endId: string | undefined;
  /** The stream's incarnation. */
  readonly incarnation: string;
}

const CONSISTENCIES = {
  confirmed: proto.Consistency.CONFIRMED,
  local: proto.Consistency.LOCAL,
} as const;

/** Throws INVALID_ARGUMENT, which names the option. What goes together with what is for the node to say. */
export function requestOf(stream: string, options: ReadOptions): proto.ReadRequest {
  checkOptions(options, OPTIONS);
  const { consistency, channel } = options;
  if (consistency !== undefined && !Object.hasOwn(CONSISTENCIES, consistency)) {
    throw invalidArgument(`consistency: ${String(consistency)} is not known; use "confirmed" or "local"`);
  }
  if (channel !== undefined) checkChannelName(channel, 'channel');
  // In the protocol 0 is no bound; before 1 there is as little as before 0.
  const until = timeOf(options.until, 'until');
  return {
    stream,
    glob: '',
    filter: filterOf(options),
    channel: channel ?? '',
    startAfter: idOf(options.startAfter, 'startAfter'),
    startAt: idOf(options.startAt, 'startAt'),
    endBefore: idOf(options.endBefore, 'endBefore'),
    endAt: idOf(options.endAt, 'endAt'),
    sinceMs: timeOf(options.since, 'since') ?? 0,
    untilMs: until === undefined ? 0 : Math.max(1, until),
    backwards: options.backwards === true,
    limit: countOf(options.limit, 'limit'),
    last: countOf(options.last, 'last'),
    latest: options.latest === true,
    tail: options.tail === true,
    fromNow: options.fromNow === true,
    nonDurable: options.nonDurable === true,
    consistency: consistency === undefined ? proto.Consistency.UNSPECIFIED : CONSISTENCIES[consistency],
    checkpoints: options.tail === true,
    packed: true,
    incarnation: '',
  };
}
