import { FlotillaError, LIMITS } from '../../base/index.ts';
import { compileFilter } from '../../codecs/index.ts';
import {
  type Event,
  type EventId,
  formatEventId,
  matchesQuery,
  parseEventId,
  type ScheduleKey,
} from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import { CursorCipher } from '../../security/index.ts';
import { retryIfOvertaken, type ScheduledState, type Stream } from '../../stream/index.ts';
import { appendOrManage } from '../auth/append-or-manage.ts';
import type { Scope } from '../context/authorize.ts';
import type { Call, Dispatcher, StreamContext } from '../context/dispatcher.ts';
import { requireIncarnation } from '../context/streams.ts';
import { countOf } from '../read/read-request.ts';
import { Reader, type ReadResources } from '../read/read-resources.ts';
import { parseCursor, type ScheduleCursor, sealCursor } from './schedule-cursors.ts';

export interface ScheduleRequest {
  readonly stream: string;
  /** Default: all namespaces. */
  readonly globs?: readonly string[] | undefined;
  readonly types?: readonly string[] | undefined;
  readonly tags?: readonly string[] | undefined;
  /** The maximum number of events. A page is also limited by its size. */
  readonly limit?: number | undefined;
  /** The value of `next` in the previous page. */
  readonly after?: string | undefined;
}

export interface ScheduledPage {
  /** May be short or empty even if more pages follow. */
  readonly events: readonly Event[];
  /** Undefined on the last page. */
  readonly next: string | undefined;
  /** The number of pending events. Undefined if filters or permissions restrict the listing. */
  readonly total: number | undefined;
}

export interface CancelRequest {
  readonly stream: string;
  readonly id: string;
  readonly incarnation?: string | undefined;
}

/** Lists and cancels scheduled events. */
export class ScheduleUseCases {
  /** Returns a page of pending events, in the order of delivery. */
  readonly list: Call<ScheduleRequest, ScheduledPage>;
  readonly show: Call<CancelRequest, ScheduledState>;
  /** Requires `append` or `manage` for the event's namespace. Rejects with NOT_FOUND if the event is not pending. */
  readonly cancel: Call<CancelRequest, void>;

  constructor(dispatcher: Dispatcher, readResources: ReadResources, cipher: CursorCipher = new CursorCipher()) {
    const withReader =
      <Request, Response>(
        run: (stream: Stream, request: Request, reader: Reader, scope?: Scope) => Promise<Response>,
      ) =>
      ({ stream, scope, signal = new AbortController().signal }: StreamContext, request: Request) =>
        readResources.admit(() => run(stream, request, new Reader(readResources, signal), scope));
    this.list = dispatcher.register(
      OPERATIONS.listScheduled,
      withReader((stream, request: ScheduleRequest, reader, scope) => list(stream, request, reader, { scope, cipher })),
    );
    this.show = dispatcher.register(OPERATIONS.getScheduled, withReader(show));
    this.cancel = appendOrManage(
      dispatcher.register(OPERATIONS.cancelScheduled, withReader(cancel)),
      dispatcher.register(OPERATIONS.cancelScheduledAsManager, withReader(cancel)),
    );
  }
}

async function list(
  stream: Stream,
  request: ScheduleRequest,
  reader: Reader,
  { scope, cipher }: { readonly scope: Scope | undefined; readonly cipher: CursorCipher },
): Promise<ScheduledPage> {
  const { globs = [], types = [], tags = [], after = '' } = request;
  const requested = compileFilter({ globs, types, tags });
  const selection = { ...(scope && { namespaces: scope }), matches: (event: Event) => matchesQuery(requested, event) };
  const untilMs = performance.now() + LIMITS.scheduleSearchMs;
  const hasTime = (): boolean => performance.now() < untilMs;
  const search = async (start: ScheduleCursor, limit: number) => {
    const read = (from?: ScheduleKey) =>
      reader.withRecords(() => stream.schedule.list({ ...start, from, ...selection, limit, hasTime }, reader));
    let page = await read(start.from);
    while (page.events.length === 0 && page.next !== undefined && hasTime()) page = await read(page.next);
    return page;
  };
  const terms = types.length + tags.length > 0 ? [types, tags] : [];
  const listing = JSON.stringify([stream.group.incarnation, globs, scope?.globs, ...terms]);
  const cursor = parseCursor(cipher, listing, after);
  const { endCounter = stream.state.nextCounter } = cursor;
  const { events, next } = await search(cursor, countOf(request.limit, 'limit'));
  const total =
    globs.length + terms.length === 0 && scope === undefined ? (stream.state.schedule?.pending ?? 0) : undefined;
  if (next === undefined) return { events, next, total };
  // `next` may be the position of a hidden event, so a restricted caller never gets it in plain text.
  const last = events.at(-1);
  if (last === undefined)
    return { events, next: scope ? sealCursor(cipher, listing, { from: next, endCounter }) : next.join('-'), total };
  const ahead = scope && (await search({ from: next }, 1));
  const isRestHidden = ahead?.events.length === 0 && ahead.next === undefined;
  return { events, next: isRestHidden ? undefined : `${last.deliverAt}-${last.id.counter + 1}`, total };
}

async function find(stream: Stream, request: CancelRequest, reader: Reader, scope?: Scope): Promise<Event> {
  const id = parseEventId(request.id, 'id');
  requireIncarnation(stream, request.incarnation ?? '', 'incarnation');
  const event = await retryIfOvertaken(stream.group, () => reader.step(() => stream.events.get(id.counter, reader)));
  if (event?.deliverAt === undefined || event.id.actor !== id.actor || scope?.matches(event.namespace) === false)
    throw notFound(id);
  return event;
}

function notFound(id: EventId): FlotillaError {
  return new FlotillaError('NOT_FOUND', `scheduled event ${formatEventId(id)} not found`);
}

async function stateOf(stream: Stream, event: Event, reader: Reader): Promise<ScheduledState> {
  const state = await reader.withRecords(() => stream.schedule.stateOf(event, reader));
  // The event may only appear cancelled because retention removed the record of its release during the search.
  if (state === 'cancelled' && event.id.counter < stream.first.firstCounter) throw notFound(event.id);
  return state;
}

async function show(stream: Stream, request: CancelRequest, reader: Reader, scope?: Scope): Promise<ScheduledState> {
  return await stateOf(stream, await find(stream, request, reader, scope), reader);
}

async function cancel(stream: Stream, request: CancelRequest, reader: Reader, scope?: Scope): Promise<void> {
  const event = await find(stream, request, reader, scope);
  if (await stream.schedule.cancel([event.deliverAt ?? 0, event.id.counter])) return;
  const [why, reason] =
    (await stateOf(stream, event, reader)) === 'due'
      ? (['is already due', 'ALREADY_DUE'] as const)
      : (['was already cancelled', 'ALREADY_CANCELLED'] as const);
  throw new FlotillaError('NOT_FOUND', `event ${formatEventId(event.id)} is no longer scheduled: it ${why}`, {
    reason,
  });
}
