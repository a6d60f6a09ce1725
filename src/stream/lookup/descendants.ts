import { runSliced, type TimeSlices } from '../../async/index.ts';
import { advanced, counter, LIMITS, type LogIndex, logIndex, present, type Work } from '../../base/index.ts';
import { batchesOf, eventOfRow, type LogRecord, openingStoredBatch } from '../../codecs/index.ts';
import type { Event, EventId, NamespaceFilter } from '../../event/index.ts';
import type { CommittedLog } from '../base/ports.ts';
import { firstOf, retryIfOvertaken } from '../base/stream-group.ts';
import { type EventIndex, FORMS, type IndexView, type Span } from '../event-index/index.ts';
import { type Descendant, DescendantSearch } from './descendant-search.ts';
import type { ScannedLog } from './log-scan.ts';

/** The root and the limits of a search for descendants. */
export interface Ancestor {
  readonly id: EventId;
  /** The log index of the record that contains the event. */
  readonly index: LogIndex;
  /** A depth of 1 finds only direct children. */
  readonly maxDepth: number;
  /** Events in other namespaces are excluded, along with their descendants. */
  readonly within?: Pick<NamespaceFilter, 'matches'> | undefined;
  /** If given, it reads the children that are alone in their records, instead of a scan of those records. */
  readonly eventAt?: ((counter: number) => Promise<Event | undefined>) | undefined;
}

/**
 * Yields the direct and indirect descendants of an event, in log order up to the committed record `through`. Throws
 * POSITION_REMOVED if retention overtakes the search.
 */
export async function* descendantsOf(
  { id, index: first, maxDepth, within, eventAt }: Ancestor,
  through: LogIndex,
  index: EventIndex,
  slices: TimeSlices,
): AsyncGenerator<readonly Descendant[], void, undefined> {
  const { log } = index;
  const descent = new DescendantSearch(id, maxDepth, within);
  for (let next = first; next <= through;) {
    const span = { from: next, to: through };
    const add = (view: IndexView): Promise<number | undefined> =>
      addIndexed(descent, span, { view, log, eventAt }, slices);
    const indexed = await index.query(through, add, slices);
    // The index drops removed records silently, so fall back to the log, which reports them.
    const isAnswered = indexed !== undefined && next > log.begin.index;
    if (!isAnswered) descent.rollBack();
    const last = isAnswered ? indexed : await addRead(descent, span, log, slices);
    const { events, isWhole } = descent.take();
    if (events.length > 0) yield events;
    if (isWhole) next = advanced(next, logIndex(last + 1), 'tracing an event');
    if (slices.isDue) await slices.next();
  }
}

/** The retained children of an event in some namespaces, in log order. The event itself may have been removed. */
export function childrenOf(
  { group, index, slices, eventAt }: ScannedLog & Pick<Ancestor, 'eventAt'>,
  id: EventId,
  matches: (namespace: string) => boolean,
  through: LogIndex = group.state.appliedIndex,
): Promise<Descendant[]> {
  return retryIfOvertaken(group, async () => {
    const begin = firstOf(group);
    const first = id.counter < begin.firstCounter ? logIndex(begin.index + 1) : await group.indexOfCounter(id.counter);
    if (first === undefined) return [];
    const children: Descendant[] = [];
    const parent = { id, index: first, maxDepth: 1, within: { matches }, eventAt };
    for await (const page of descendantsOf(parent, through, index, slices)) children.push(...page);
    return children.filter((child) => child.id.counter >= begin.firstCounter);
  });
}

/** Adds the children in the part of the index that covers the start of a span, and returns the last record covered. */
async function addIndexed(
  descent: DescendantSearch,
  span: Span,
  { view, log, eventAt }: { readonly view: IndexView; readonly log: CommittedLog } & Pick<Ancestor, 'eventAt'>,
  slices: TimeSlices,
): Promise<number | undefined> {
  // An index query may run more than once, so discard the results of an earlier attempt.
  descent.rollBack();
  const children = view.childPostings(descent, span);
  if (children === undefined) return undefined;
  // The value of `additions` when each record was read. Reading a record finds the children of all parents that are
  // known at that time.
  const additionsWhenRead = new Map<number, number>();
  for await (const { parent, posting } of children.postings) {
    if (slices.isDue) await slices.next();
    const { index, first, last, form } = posting;
    if (last < descent.begin || first >= descent.end || descent.wasKnown(parent, additionsWhenRead.get(index) ?? -1))
      continue;
    if (form === FORMS.log && (eventAt === undefined || first !== last)) {
      await addRead(descent, { from: index, to: index }, log, slices);
      if (additionsWhenRead.size < LIMITS.tracedEvents) additionsWhenRead.set(index, descent.additions);
      continue;
    }
    const events = form === FORMS.log ? [await eventAt?.(first)] : (await view.copiesOf(posting)).map(eventOfRow);
    for (const { id, parentId, namespace, type, timestampMs } of events.flatMap((event) => event ?? []))
      if (parentId && descent.wants(id, parentId)) descent.add({ id, parentId, namespace, type, timestampMs });
  }
  return children.through;
}

/** Adds the children in the first records of a span, and returns the last record that was read. */
async function addRead(
  descent: DescendantSearch,
  { from, to }: Span,
  log: CommittedLog,
  slices: TimeSlices,
): Promise<number> {
  const records = await log.read(logIndex(from), logIndex(to), LIMITS.readChunkBytes);
  await runSliced(slices, addingChildren(descent, records));
  return present(records.at(-1), 'a log read returned no records').index;
}

/** The number of events to process between yields. */
const EVENTS_AT_ONCE = 1024;

function* addingChildren(descent: DescendantSearch, records: readonly LogRecord[]): Work<void> {
  for (const record of records) {
    const { kind, firstCounter, eventCount } = record;
    if (kind !== 'events' || firstCounter + eventCount <= descent.begin || firstCounter >= descent.end) continue;
    for (const batch of batchesOf(record)) {
      yield;
      const { baseCounter, actor, timestampMs, count } = batch.header;
      const body = yield* openingStoredBatch(batch);
      if (body.columns.parents === undefined) continue;
      for (let position = 0; position < count; position++) {
        if (position % EVENTS_AT_ONCE === 0) yield;
        const parentId = body.parentOf(position);
        if (parentId === undefined) continue;
        const id = { counter: counter(baseCounter + position), actor };
        if (!descent.wants(id, parentId)) continue;
        const namespace = body.namespaceOf(position);
        const type = body.typeOf(position);
        descent.add({ id, parentId, namespace, type, timestampMs });
      }
    }
  }
}
