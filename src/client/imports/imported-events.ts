import { proto } from '../../codecs/index.ts';
import { type EventId, parseEventId } from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { resumableRead } from '../connection/resumable-read.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';
import type { Event } from '../read/event.ts';
import { EventRead } from '../read/event-read.ts';

/** Stands for an imported event that was erased or has expired. */
export const REMOVED = Symbol('removed');

export type ImportedEvent = Event | typeof REMOVED;

/** Yields one entry for each event that an import has appended, in order. */
export async function* importedEvents(
  context: ClientContext,
  name: string,
  signal: AbortSignal | undefined,
): AsyncGenerator<ImportedEvent, void, undefined> {
  let position = 0;
  for await (const page of rangePages(context, name, signal)) {
    const positionOf = positionsIn(page.ranges);
    for await (const events of eventsAcross(context, page.ranges, signal))
      for (const event of events) {
        const own = positionOf(event);
        if (own === undefined) continue;
        for (; position < own; position++) yield REMOVED;
        position++;
        yield event;
      }
    if (page.nextIndex === 0) for (; position < page.count; position++) yield REMOVED;
  }
}

/** Retained events of an import with consecutive ids. */
export interface ImportedRange {
  /** The number of the import's earlier events. */
  readonly before: number;
  readonly firstId: EventId;
  readonly count: number;
}

export async function* importedRanges(
  context: ClientContext,
  name: string,
  options: CallOptions,
): AsyncGenerator<ImportedRange, void, undefined> {
  for await (const { ranges } of rangePages(context, name, signalOf(options))) yield* ranges.map(rangeOf);
}

async function* rangePages(
  context: ClientContext,
  name: string,
  signal: AbortSignal | undefined,
): AsyncGenerator<proto.ListImportRangesResponse, void, undefined> {
  let fromIndex = 0;
  do {
    const request = { stream: context.stream, name, fromIndex };
    const page = await callWithRetry(context, proto.ImportServiceDefinition, 'listImportRanges', request, { signal });
    yield page;
    fromIndex = page.nextIndex;
  } while (fromIndex > 0);
}

function rangeOf(range: proto.ImportRange): ImportedRange {
  const firstId = parseEventId(range.firstId, 'first_id');
  return { before: range.offset, firstId, count: parseEventId(range.lastId, 'last_id').counter - firstId.counter + 1 };
}

/** Includes the events that other producers have appended between the ranges. */
async function* eventsAcross(
  context: ClientContext,
  ranges: readonly proto.ImportRange[],
  signal: AbortSignal | undefined,
): AsyncGenerator<Event[], void, undefined> {
  if (ranges.length === 0) return;
  const range = { startAt: ranges[0]?.firstId, endAt: ranges.at(-1)?.lastId };
  // A dead letter takes the place of its event, which must not pass for erased.
  const glob = ['/**/*'];
  const subtree = '/$dead';
  yield* resumableRead(
    context,
    () => new EventRead(context, { glob, subtree, consistency: 'confirmed', signal, ...range }),
  );
}

/** Returns a function that maps ascending events to their positions in the import. */
function positionsIn(ranges: readonly proto.ImportRange[]): (event: Event) => number | undefined {
  const remaining = ranges.map(rangeOf).reverse();
  let range = remaining.pop();
  return ({ counter }) => {
    while (range !== undefined && counter >= range.firstId.counter + range.count) range = remaining.pop();
    if (range === undefined || counter < range.firstId.counter) return undefined;
    return range.before + counter - range.firstId.counter;
  };
}
