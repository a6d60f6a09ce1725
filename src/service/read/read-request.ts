import { LRUCache } from 'lru-cache';
import { invalidArgument, type LogIndex, type TimeBound } from '../../base/index.ts';
import {
  compileFilter,
  type Filter,
  type FilterTerms,
  filterKeyOf,
  LATEST_TIMESTAMP_MS,
  type OccurrenceLimits,
  occurredAtFrom,
  withOccurrenceLimits,
} from '../../codecs/index.ts';
import {
  checkChannelName,
  checkDerivedTags,
  type DefinedKinds,
  type Event,
  type EventId,
  isLiteralGlob,
  isQuery,
  narrowed,
  parseEventId,
} from '../../event/index.ts';
import type { AggregateSnapshot } from '../../state-machines/stream/index.ts';
import { type ListenerDelivery, type Stream, type TagTerms, withUnknownKinds } from '../../stream/index.ts';
import type { Scope } from '../context/authorize.ts';
import type { Sink } from '../context/sink.ts';
import { requireIncarnation } from '../context/streams.ts';
import type { EventBound } from './read-position.ts';
import type { ReadTargets } from './read-targets.ts';

/**
 * - `confirmed`: read up to the end of the stream as confirmed by a majority.
 * - `local`: read up to this node's commit index.
 */
export type Consistency = 'confirmed' | 'local';

/** The parameters of a read. An empty string or 0 is treated as an omitted field. */
export interface ReadRequest extends Pick<TagTerms, 'derivedTags' | 'allowUntagged'> {
  /** Empty for the default stream. */
  readonly stream: string;
  /** Rejects the read if the stream's incarnation differs. */
  readonly incarnation?: string;
  readonly needsHistory?: boolean;
  readonly definedKinds?: DefinedKinds | undefined;
  /** Default: all events outside the system namespaces. */
  readonly filter?: FilterTerms;
  /** Use this channel's filter instead. */
  readonly channel?: string;
  /** Start after this event: 25 digits or "counter.actor". */
  readonly startAfter?: string;
  readonly startAt?: string;
  readonly endBefore?: string;
  readonly endAt?: string;
  /** Log time bounds in Unix milliseconds. `sinceMs` is inclusive and `untilMs` is exclusive. */
  readonly sinceMs?: number | undefined;
  readonly untilMs?: number | undefined;
  /** Limits on the occurrence time, in ISO 8601. */
  readonly occurred?: { readonly since: string; readonly until: string } | undefined;
  /** Return the newest event first. */
  readonly backwards?: boolean;
  /** The maximum number of events. */
  readonly limit?: number;
  /** Start with the last N matching events. */
  readonly last?: number;
  /** Select only the newest event of each namespace, as of `endAt` and `untilMs` if they are given. */
  readonly latest?: boolean;
  /** Continue with new events after reaching the end of the stream. */
  readonly tail?: boolean;
  /** Skip all existing events. Requires `tail`. */
  readonly fromNow?: boolean;
  /** Default: `confirmed`. A tail without it confirms its start only if that affects which events it gets. */
  readonly consistency?: Consistency | undefined;
  /** Also deliver non-durable events once a tail has caught up. */
  readonly nonDurable?: boolean;
  /** Also send `checkpoint` parts once a tail has caught up. */
  readonly checkpoints?: boolean;
  /** Deliver fully matching batches in their stored form. */
  readonly packed?: boolean;
  /** Also accept `rows` parts. */
  readonly rows?: boolean;
  /** Report the other nodes that could serve the read. */
  readonly listTargets?: boolean;
  /** Set by a client that has chosen this node from such a report. See `ReadSpreading.currentReplica`. */
  readonly spread?: { readonly minCounter: number } | undefined;
  /** Start after the aggregate snapshot with this key, if there is one. */
  readonly snapshotKey?: string;
  /** Ends a tail with this epoch of a projection. */
  readonly fence?: { readonly epoch: number } | undefined;
}

/** A read request, validated as far as possible without reading the log. `limit` and `last` are Infinity if unset. */
export interface ReadPlan
  extends Required<Pick<ReadRequest, 'backwards' | 'limit' | 'last' | 'tail' | 'fromNow' | 'nonDurable' | 'packed'>> {
  /** Set if the filter depends on the recorded definitions. */
  readonly definitions?: readonly object[] | undefined;
  readonly consistency: Consistency | undefined;
  readonly checkpoints: boolean;
  readonly rows: boolean;
  /** The read waits until this event counter is committed. */
  readonly minCounter: number;
  readonly projectionEpoch: number | undefined;
  /** Set for a `latest` read, in which `endBefore` only filters the results so that a backward read can resume. */
  readonly latest: { readonly before: EventBound | undefined } | undefined;
  readonly tagTerms: TagTerms;
  readonly filter: Filter;
  /** Two filters with the same key select the same events. Most reads never need it. */
  readonly filterKey: () => string;
  /** Whether the filter tests fields that the index does not cover. */
  readonly hasWhere: boolean;
  /** Already part of `filter`. */
  readonly occurred: OccurrenceLimits | undefined;
  readonly start: EventBound | undefined;
  readonly end: EventBound | undefined;
  readonly sinceMs: number;
  readonly untilMs: number;
}

/** The resolved bounds and filter of a read. */
export interface ReadRange {
  readonly filter: Filter;
  /** The first record to read. */
  readonly first: LogIndex;
  /** The last record to read. A tail continues past it. */
  readonly last: LogIndex;
  /** Exclusive bounds on the event counter. */
  readonly afterCounter: number;
  readonly beforeCounter: number;
  /** Test whether a record's log time has reached the start of the range (`isSince`) or its end (`isBehind`). */
  readonly isSince: TimeBound;
  readonly isBehind: TimeBound;
}

/** Like prepared statements, by their key. Its length limits the size of the compiled patterns. */
const REUSED_FILTERS = new LRUCache<string, Filter>({
  max: 128,
  maxSize: 64 * 1024,
  sizeCalculation: (_, key) => key.length,
});

/** Compiles the filter and restricts it to the caller's scope, if there is one. */
export function filterFor(
  terms: FilterTerms,
  scope: Scope | undefined,
  occurred: OccurrenceLimits | undefined,
  compile = compileFilter,
): Pick<ReadPlan, 'filter' | 'filterKey' | 'hasWhere'> {
  const hasWhere = occurred !== undefined || Boolean(terms.where?.length);
  const filterKey = (): string => filterKeyOf(terms, scope?.globs, occurred);
  const key = !hasWhere && isPattern(terms) ? filterKey() : undefined;
  let filter = key === undefined ? undefined : REUSED_FILTERS.get(key);
  if (filter === undefined) {
    const whole = withOccurrenceLimits(compile(terms), occurred);
    filter = scope === undefined ? whole : { ...whole, namespaces: narrowed(whole.namespaces, scope) };
    if (key !== undefined) {
      filter = { ...filter, isReused: true };
      REUSED_FILTERS.set(key, filter);
    }
  }
  return { filter, filterKey, hasWhere };
}

/** Whether a filter is that of a list, which many reads share. Those of aggregates are nearly all different. */
function isPattern({ globs, templates, subtrees, tags, anyOf }: FilterTerms): boolean {
  if (subtrees?.length || tags?.length || anyOf?.length) return false;
  return Boolean(templates?.length) || globs?.every(isLiteralGlob) === false;
}

/** Validates a request before anything is read. `scope` is set if the caller may read only some namespaces. */
export function planRead(request: ReadRequest, stream: Stream, scope?: Scope): ReadPlan {
  const contradiction = contradictionIn(request);
  if (contradiction !== undefined) throw invalidArgument(contradiction);
  const { incarnation = '', filter = {}, backwards = false, tail = false, fromNow = false, packed = false } = request;
  requireIncarnation(stream, incarnation);
  if (request.channel) checkChannelName(request.channel, 'channel');
  const occurred = request.occurred && occurrenceLimitsOf(request.occurred);
  const { definitions } = stream.state;
  const selection = filterFor(withUnknownKinds(filter, request.definedKinds, definitions), scope, occurred);
  const before = boundOf(request.endBefore, false, 'end_before');
  const latest = request.latest === true ? { before } : undefined;
  const { derivedTags = [], allowUntagged } = request;
  checkDerivedTags(derivedTags);
  return {
    tagTerms: { derivedTags, allowUntagged },
    filter: selection.filter,
    filterKey: selection.filterKey,
    hasWhere: selection.hasWhere,
    definitions: request.definedKinds && definitions,
    occurred,
    latest,
    start: boundOf(request.startAfter, false, 'start_after') ?? boundOf(request.startAt, true, 'start_at'),
    end: (latest ? undefined : before) ?? boundOf(request.endAt, true, 'end_at'),
    sinceMs: timeOf(request.sinceMs, 'since_ms') ?? 0,
    untilMs: timeOf(request.untilMs, 'until_ms') ?? Number.POSITIVE_INFINITY,
    backwards,
    limit: countOf(request.limit, 'limit'),
    last: countOf(request.last, 'last'),
    tail,
    fromNow,
    consistency: request.consistency,
    nonDurable: request.nonDurable ?? false,
    checkpoints: request.checkpoints ?? false,
    rows: request.rows ?? false,
    minCounter: request.spread?.minCounter ?? 0,
    projectionEpoch: request.fence?.epoch,
    packed,
  };
}

/** Returns why the request's options are incompatible, if they are. */
function contradictionIn(request: ReadRequest): string | undefined {
  const { tail, last, latest, fromNow } = request;
  if (request.startAfter && request.startAt) return 'start_at: specify either start_after or start_at';
  if (request.endBefore && request.endAt && !latest) return 'end_at: specify either end_before or end_at';
  const ending = tail ? endingFieldOf(request) : undefined;
  if (ending !== undefined) return `${ending}: cannot be combined with tail`;
  if (request.backwards && last) return 'last: cannot be combined with backwards; use limit instead';
  if (request.channel && hasTerms(request.filter ?? {})) return 'channel: cannot be combined with a glob or filter';
  if (fromNow && !tail) return 'from_now: requires tail';
  if (fromNow && latest) return 'latest: cannot be combined with from_now, which skips all stored events';
  if (latest && request.occurred?.until) return 'latest: cannot be combined with occurredUntil; use until instead';
  if (request.nonDurable && !tail) return 'non_durable: requires tail';
  if (request.fence && (!tail || latest)) return 'fence: requires a tail without latest';
  if (fromNow && last) return 'last: cannot be combined with from_now';
  if (request.snapshotKey && isPartial(request))
    return 'snapshot_key: can only be combined with globs, types, tags and any_of';
  return undefined;
}

/** The field that makes a read end elsewhere than at the end of the stream, if any. */
function endingFieldOf({ endBefore, endAt, untilMs, backwards }: ReadRequest): string | undefined {
  if (endBefore) return 'end_before';
  if (endAt) return 'end_at';
  if (untilMs !== undefined) return 'until_ms';
  return backwards ? 'backwards' : undefined;
}

/** Whether a read returns anything other than all stored events of its query, in order. */
function isPartial(request: ReadRequest): boolean {
  const { startAfter, startAt, endBefore, endAt, sinceMs, untilMs, limit, last, latest, backwards, tail } = request;
  const options = [startAfter, startAt, endBefore, endAt, sinceMs, untilMs, limit, last, latest, backwards, tail];
  const { exclude, where, ignoreCase } = request.filter ?? {};
  return options.some(Boolean) || request.occurred !== undefined || hasTerms({ exclude, where, ignoreCase });
}

function hasTerms(terms: FilterTerms): boolean {
  const { globs = [], exclude = [], types = [], where = [], ignoreCase = false } = terms;
  return ignoreCase || isQuery(terms) || [globs, exclude, types, where].some(({ length }) => length > 0);
}

function boundOf(id: string | undefined, included: boolean, field: string): EventBound | undefined {
  return id === undefined || id === '' ? undefined : { id: parseEventId(id, field), included, field };
}

function occurrenceLimitsOf({ since, until }: NonNullable<ReadRequest['occurred']>): OccurrenceLimits {
  return {
    sinceMs: since === '' ? undefined : occurredAtFrom(since, 'occurred.since'),
    untilMs: until === '' ? undefined : occurredAtFrom(until, 'occurred.until'),
  };
}

function timeOf(timeMs: number | undefined, field: string): number | undefined {
  return timeMs === undefined ? undefined : checkedTime(timeMs, field);
}

/** Throws INVALID_ARGUMENT unless the value is a valid event timestamp in Unix milliseconds. */
export function checkedTime(timeMs: number, field: string): number {
  if (timeMs >= 0 && timeMs <= LATEST_TIMESTAMP_MS) return timeMs;
  throw invalidArgument(
    `${field}: ${timeMs} is not a valid time; it must be from 0 to ${LATEST_TIMESTAMP_MS} milliseconds`,
  );
}

/** Converts 0 or undefined to Infinity. Throws INVALID_ARGUMENT for a negative count. */
export function countOf(count: number | undefined, field: string): number {
  if (count === undefined) return Number.POSITIVE_INFINITY;
  if (count < 0) throw invalidArgument(`${field}: ${count} is negative; 0 means no limit`);
  return count === 0 ? Number.POSITIVE_INFINITY : count;
}

/** A part of a read. `started` comes first, and a tail gets `caught-up` once. */
export type ReadPart =
  | ReadStarted
  | { readonly kind: 'events'; readonly events: readonly Event[] }
  /** Whole batches in their stored encoding (see `readBatch`). Sent only if the request sets `packed`. */
  | { readonly kind: 'batches'; readonly batches: readonly Uint8Array[] }
  /** Events gathered from several batches (see `GatheredEvents`). Sent only if the request sets `packed`. */
  | { readonly kind: 'gathered'; readonly gathered: readonly Uint8Array[] }
  /** Events as the index stores them (see `eventsInRows`). Sent only if the request sets `rows`. */
  | { readonly kind: 'rows'; readonly rows: Uint8Array }
  | { readonly kind: 'caught-up' }
  /** All matching events up to this id have been sent, so a read can resume after it. Sent only on request. */
  | { readonly kind: 'checkpoint'; readonly id: EventId }
  /** Sent only on request, once a tail has caught up. */
  | ({ readonly kind: 'non-durable' } & ListenerDelivery);

/** The state of the stream when a read starts. */
export interface ReadStarted {
  readonly kind: 'started';
  readonly incarnation: string;
  /** The last committed event when the read started, or undefined if there was none. */
  readonly endId: EventId | undefined;
  /** Whether a majority confirmed that end. */
  readonly confirmed: boolean;
  /** Set if the stream's `history` is `partial`. */
  readonly partialHistory?: true;
  /** The counter of the first retained event. */
  readonly firstCounter: number;
  /** See `Stream.generationFor`. */
  readonly erasureGeneration: number;
  /** Set if the request has `derivedTags`. */
  readonly checksTags?: true;
  /** Only in a read with `snapshotKey`. If a snapshot was found, the read starts after it. */
  readonly snapshot?: SnapshotStart;
  /** Only in a read with `listTargets`. */
  readonly targets?: ReadTargets;
}

export interface SnapshotStart {
  readonly found: AggregateSnapshot | undefined;
  readonly maySave: boolean;
  readonly generation: number;
}

export type ReadSink = Sink<ReadPart>;
