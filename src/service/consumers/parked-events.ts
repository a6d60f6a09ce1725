import { withTimeout } from '../../async/index.ts';
import { FlotillaError, LIMITS, logIndex } from '../../base/index.ts';
import {
  compileNamespaces,
  type EventId,
  formatEventId,
  type ParkedEvent,
  parkedEventOf,
  parkedPosition,
  parseEventId,
} from '../../event/index.ts';
import {
  type ConsumerGroup,
  type CounterRange,
  isIn,
  mergeRanges,
  type Unparking,
  without,
} from '../../state-machines/stream/index.ts';
import type { Stream } from '../../stream/index.ts';
import type { Scope } from '../context/authorize.ts';
import { countOf } from '../read/read-request.ts';
import type { Reader } from '../read/read-resources.ts';
import { groupOf } from './group-info.ts';
import { type GroupAccess, requireAccess } from './group-scope.ts';

/** Selects parked events of a consumer group, starting from the oldest by default. */
export interface ParkedSelection {
  /** Empty for the default stream. */
  readonly stream: string;
  readonly group: string;
  /** Filters by the events' original namespaces. Absent or empty matches all. */
  readonly globs?: readonly string[];
  /** The maximum number of events. Absent or 0 means no limit. */
  readonly limit?: number;
}

export interface ParkedRequest extends ParkedSelection {
  /** Start after the event whose parked copy has this id. */
  readonly afterCopyId?: string;
  /** The `parkedPosition` of that event, or 0 if it is unknown. */
  readonly afterPosition?: number;
}

export interface UnparkRequest extends ParkedSelection {
  /** Selects only the events whose parked copies have these ids. An id that is no longer parked is ignored. */
  readonly copyIds?: readonly string[];
  /** Count the matching events without changing anything. */
  readonly dryRun?: boolean;
}

/** A parked event, with the counter range from just after the previous parked copy through its own copy. */
interface Found {
  readonly parked: ParkedEvent;
  readonly range: CounterRange;
}

interface Chosen extends Omit<Unparking, 'isReplay'> {
  /** The ids of the first jobs, as many as one entry can mark as cancelled. */
  readonly jobs: readonly EventId[];
}

export async function* listParked(
  stream: Stream,
  request: ParkedRequest,
  reader: Reader,
  access: GroupAccess,
): AsyncGenerator<readonly ParkedEvent[], void, undefined> {
  const isRequested = selectionOf(request);
  let after: number = request.afterCopyId ? parseEventId(request.afterCopyId, 'after_copy_id').counter : 0;
  let { afterPosition: position = 0 } = request;
  let left = countOf(request.limit, 'limit');
  await stream.group.confirmReadIndex();
  groupOf(stream, request.group);
  const scope = requireAccess(stream, request.group, access);
  const selects = (namespace: string): boolean => isRequested(namespace) && (scope?.matches(namespace) ?? true);
  // After a move, retention can delete the copies that have yet to be listed, so the list continues with the new ones.
  for (;;) {
    await betweenMoves(stream, request.group);
    const group = groupOf(stream, request.group);
    const end = stream.state.lastCounter;
    const hasMoved = (): boolean => {
      const { movingThrough, moved } = stream.state.groups.get(group.name) ?? {};
      return movingThrough !== undefined || (moved?.at(-1)?.[1] ?? 0) > end;
    };
    const from = position > 0 ? after : await followMoves(stream, group, reader, after);
    for await (const page of standing(stream, group, reader, from)) {
      if (hasMoved()) break;
      const unlisted = page.map(({ parked }) => parked).filter((parked) => parkedPosition(parked) > position);
      const events = unlisted.filter(({ event }) => selects(event.namespace));
      yield* inMessages(events.slice(0, left));
      left -= events.length;
      if (left <= 0) return;
      const last = unlisted.at(-1);
      if (last !== undefined) [after, position] = [last.copyId.counter, parkedPosition(last)];
    }
    if (!hasMoved()) return;
  }
}

/** During a move, the copies are out of order. */
async function betweenMoves({ group: { state } }: Stream, name: string): Promise<void> {
  const isMoving = (): boolean => state.machine.groups.get(name)?.movingThrough !== undefined;
  let isLate = false;
  const wait = async (): Promise<void> => {
    while (isMoving() && !isLate) await state.reached(logIndex(state.appliedIndex + 1));
  };
  if (isMoving()) await withTimeout(LIMITS.parkedMoveWaitMs, wait());
  isLate = true;
  if (isMoving()) throw new FlotillaError('NOT_READY', `the parked events of "${name}" are being moved; try again`);
}

/** Returns the counter after which a list continues, although the copy `after` may have moved since it was listed. */
async function followMoves(stream: Stream, group: ConsumerGroup, reader: Reader, after: number): Promise<number> {
  if (after === 0 || (after >= stream.first.firstCounter && !isIn(group.unparked, after))) return after;
  // If the copy was replayed or dropped before the move, its place is known only from those that followed it.
  let beforeNext: number | undefined;
  let lastMoved = after;
  for await (const page of standing(stream, group, reader, after))
    for (const { parked } of page) {
      const [previous, first] = parked.formerIds?.map((id): number => id.counter) ?? [];
      if (previous === undefined || first === undefined) return beforeNext ?? after;
      if (previous === after || first === after) return parked.copyId.counter;
      if (previous > after) beforeNext ??= lastMoved;
      if (first > after) return beforeNext ?? after;
      lastMoved = parked.copyId.counter;
    }
  return beforeNext ?? after;
}

/** Replays or drops parked events and returns their number. Runs on the leader. */
export async function unpark(
  stream: Stream,
  { isReplay, ...request }: UnparkRequest & { readonly isReplay: boolean },
  reader: Reader,
  access: GroupAccess,
): Promise<number> {
  const inNamespaces = selectionOf(request, access.scope);
  const copyIds = request.copyIds && new Set(request.copyIds.map((id) => formatEventId(parseEventId(id, 'copyId'))));
  const selects = ({ event, copyId, formerIds }: ParkedEvent): boolean =>
    inNamespaces(event.namespace) &&
    (copyIds === undefined || [copyId, ...(formerIds ?? [])].some((id) => copyIds.has(formatEventId(id))));
  const limit = Math.min(countOf(request.limit, 'limit'), copyIds?.size ?? Number.POSITIVE_INFINITY);
  let count = 0;
  let hasMore = true;
  const chooseNext = async (group: ConsumerGroup, maxDropped: number): Promise<(Chosen & Unparking) | undefined> => {
    requireAccess(stream, request.group, access);
    const step = isReplay || request.dryRun === true ? Number.POSITIVE_INFINITY : maxDropped;
    const chosen = await choose(stream, group, reader, { selects, limit: Math.min(limit - count, step) });
    count += chosen.count;
    hasMore = chosen.count === step && count < limit;
    return request.dryRun === true ? undefined : { ...chosen, isReplay };
  };
  while (hasMore) {
    const done = count;
    await stream.consumers.unpark(request.group, chooseNext).catch((cause: unknown) => {
      if (done === 0 || !(cause instanceof FlotillaError)) throw cause;
      const message = `the drop was interrupted after ${done} events; repeat it to drop the rest: ${cause.message}`;
      throw new FlotillaError('OUTCOME_UNKNOWN', message, { cause });
    });
  }
  return count;
}

async function choose(
  stream: Stream,
  group: ConsumerGroup,
  reader: Reader,
  { selects, limit }: { readonly selects: (parked: ParkedEvent) => boolean; readonly limit: number },
): Promise<Chosen> {
  const jobs: EventId[] = [];
  let copies: CounterRange[] = [];
  let count = 0;
  let all = 0;
  for await (const page of standing(stream, group, reader)) {
    all += page.length;
    const selected = page.filter(({ parked }) => selects(parked)).slice(0, limit - count);
    count += selected.length;
    jobs.push(...selected.slice(0, LIMITS.dropMarkers - jobs.length).map(({ parked }) => parked.event.id));
    copies = mergeRanges([...copies, ...selected.map(({ range }) => range)]);
    checkRanges(mergeRanges([...group.unparked, ...copies]));
    if (count === limit) return { copies, count, jobs, lost: 0 };
  }
  return { copies, count, jobs, lost: group.parked - all };
}

function checkRanges({ length }: readonly CounterRange[]): void {
  if (length <= LIMITS.unparkedRanges) return;
  throw new FlotillaError(
    'LIMIT_REACHED',
    'globs: too many non-matching parked events lie between the matches; replay or drop those first, or omit the globs',
  );
}

/** Yields the currently parked events in pages. */
async function* standing(
  stream: Stream,
  { name, unparked }: ConsumerGroup,
  reader: Reader,
  after = 0,
): AsyncGenerator<readonly Found[], void, undefined> {
  const begin = after + 1;
  const end = stream.state.lastCounter;
  if (begin > end) return;
  for (const range of without([[begin, end]], unparked)) {
    let [first] = range;
    const pages = stream.parkedCopies(name, range, reader);
    for (;;) {
      const { value: page = [], done } = await reader.withRecords(() => pages.next());
      if (done === true) break;
      yield page.map((copy) => {
        const found: Found = { parked: parkedEventOf(copy), range: [first, copy.id.counter] };
        first = copy.id.counter + 1;
        return found;
      });
    }
  }
}

function selectionOf({ globs = [] }: ParkedSelection, scope?: Scope): (namespace: string) => boolean {
  const requested = globs.length === 0 ? undefined : compileNamespaces({ globs });
  return (namespace) => (requested?.matches(namespace) ?? true) && (scope?.matches(namespace) ?? true);
}

/** Splits events into chunks that each fit in one message. */
function* inMessages(events: readonly ParkedEvent[]): Generator<readonly ParkedEvent[], void, undefined> {
  let [begin, bytes] = [0, 0];
  for (const [at, { event }] of events.entries()) {
    bytes += event.data.byteLength;
    if (bytes < LIMITS.readResponseBytes && at - begin < LIMITS.listedNamespaces) continue;
    yield events.slice(begin, at + 1);
    [begin, bytes] = [at + 1, 0];
  }
  if (begin < events.length) yield events.slice(begin);
}
