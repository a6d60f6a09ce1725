import type { TimeSlices } from '../../async/index.ts';
import { counter, LIMITS, type LogIndex } from '../../base/index.ts';
import { type Event, type NamespaceFilter, type ScheduleKey, sizeOf } from '../../event/index.ts';
import { END_OF_SCHEDULE } from '../../state-machines/stream/index.ts';
import { firstOf, retryIfOvertaken, type StreamGroup } from '../base/stream-group.ts';
import {
  type EventIndex,
  type IndexView,
  type SchedulePage,
  type ScheduleQuery,
  scanSchedule,
  schedulePage,
} from '../event-index/index.ts';
import type { EventLookup, LastBatch } from '../lookup/event-lookup.ts';

export interface ScheduleSource {
  readonly group: StreamGroup;
  readonly index: EventIndex;
  readonly events: EventLookup;
}

export interface PendingPage extends Pick<SchedulePage, 'next'> {
  readonly events: readonly Event[];
}

export interface PendingSelection {
  /** Default: the first pending event. */
  readonly from?: ScheduleKey | undefined;
  /** Selects only events that are due by this time. */
  readonly dueByMs?: number;
  readonly namespaces?: Pick<NamespaceFilter, 'matches'>;
  /** Selects only events with a lower counter. */
  readonly endCounter?: number | undefined;
  readonly matches?: (event: Event) => boolean;
  readonly limit?: number;
  /** Ends the page early when it returns false. */
  readonly hasTime?: () => boolean;
}

/** Slices start small, because a page that fills up within a slice may waste most of that slice. */
const SLICE_GROWTH = 4;
const SKIPPED_KEYS = 256;

/** Reads the pending events among those that were applied when this object was created. */
export class PendingEvents {
  readonly through: LogIndex;
  private readonly nextCounter: number;
  private readonly first: ScheduleKey;
  private readonly source: ScheduleSource;
  private readonly slices: TimeSlices;

  constructor(source: ScheduleSource, slices: TimeSlices) {
    const { appliedIndex, nextCounter, schedule } = source.group.state.machine;
    this.through = appliedIndex;
    this.nextCounter = nextCounter;
    this.first = schedule?.next ?? END_OF_SCHEDULE;
    this.source = source;
    this.slices = slices;
  }

  /** Reads one page of pending events, in the order of delivery. */
  async read(selection: PendingSelection): Promise<PendingPage> {
    const { from = this.first, dueByMs, limit = Number.POSITIVE_INFINITY } = selection;
    const end: ScheduleKey = dueByMs === undefined ? END_OF_SCHEDULE : [dueByMs + 1, 0];
    const { keys, next } = await this.keys({ order: 'dueTime', from, end, limit: LIMITS.scheduleKeys });
    const loaded = await this.load(keys, selection);
    const events: Event[] = [];
    for (const key of keys) {
      if (!loaded.has(key) || events.length === limit) return { events, next: key };
      const event = loaded.get(key);
      if (event !== undefined) events.push(event);
    }
    return { events, next };
  }

  /**
   * Reads the events of at least the first key, and of further keys until the page is full. Each slice of keys is read
   * in log order, so that it decodes a batch only once. Removed and unselected events map to undefined.
   */
  private async load(
    keys: readonly ScheduleKey[],
    selection: PendingSelection,
  ): Promise<ReadonlyMap<ScheduleKey, Event | undefined>> {
    const { endCounter = Number.POSITIVE_INFINITY, limit = Number.POSITIVE_INFINITY, hasTime } = selection;
    const loaded = new Map<ScheduleKey, Event | undefined>();
    const last: LastBatch = {};
    let count = 0;
    let bytes = 0;
    while (loaded.size < keys.length && count < limit) {
      const slice = keys.slice(loaded.size, Math.min(SLICE_GROWTH * loaded.size + 1, loaded.size + limit));
      for (const key of slice.sort((left, right) => left[1] - right[1])) {
        const event = key[1] < endCounter ? await this.eventOf(key, last, selection) : undefined;
        loaded.set(key, event);
        if (event !== undefined) [count, bytes] = [count + 1, bytes + sizeOf(event)];
        if (bytes >= LIMITS.scheduleBytes || hasTime?.() === false) return loaded;
      }
    }
    return loaded;
  }

  private async eventOf(
    key: ScheduleKey,
    last: LastBatch,
    { namespaces, matches }: PendingSelection,
  ): Promise<Event | undefined> {
    const { source, slices } = this;
    if (slices.isDue) await slices.next();
    const event = await retryIfOvertaken(source.group, () => source.events.get(counter(key[1]), slices, last));
    if (event === undefined || namespaces?.matches(event.namespace) === false || matches?.(event) === false)
      return undefined;
    // A view of the data would retain the event's whole record.
    return { ...event, data: Buffer.from(event.data) };
  }

  /** Returns the keys before the first one whose event is readable. */
  async leadingBlanks(keys: readonly ScheduleKey[]): Promise<readonly ScheduleKey[]> {
    const last: LastBatch = {};
    for (const [at, key] of keys.entries())
      if ((await this.eventOf(key, last, {})) !== undefined) return keys.slice(0, at);
    return keys;
  }

  async has(key: ScheduleKey): Promise<boolean> {
    const { keys } = await this.keys({ order: 'dueTime', from: key, end: [key[0], key[1] + 1], limit: 2 });
    return keys.length > 0;
  }

  /** Returns a counter from `from` on before which no event is pending, or infinity. It reads one short page. */
  async skipFrom(from: number): Promise<number> {
    const end: ScheduleKey = [0, this.nextCounter];
    const { keys, next } = await this.keys({ order: 'scheduledId', from: [0, from], end, limit: SKIPPED_KEYS });
    return Math.max(from, (keys[0] ?? next)?.[1] ?? Number.POSITIVE_INFINITY);
  }

  /** Yields pages of the keys of pending events whose counter is less than `endCounter`. */
  async *below(endCounter: number): AsyncGenerator<readonly ScheduleKey[], void, undefined> {
    let from: ScheduleKey | undefined = [0, firstOf(this.source.group).firstCounter];
    while (from !== undefined && from[1] < endCounter) {
      const limit = Math.min(LIMITS.scheduleCountedKeys, 2 * (endCounter - from[1]));
      const page: SchedulePage = await this.keys({ order: 'scheduledId', from, end: [0, endCounter], limit });
      yield page.keys;
      from = page.next;
    }
  }

  private async keys(terms: Omit<ScheduleQuery, 'slices'>): Promise<SchedulePage> {
    if (this.first[0] === END_OF_SCHEDULE[0]) return { keys: [], next: undefined };
    const { group, index } = this.source;
    const query = { slices: this.slices, ...terms };
    const run = async (view?: IndexView): Promise<SchedulePage> => {
      const { firstCounter, index: removed } = firstOf(group);
      const scan = (after: number) =>
        scanSchedule(group, { from: Math.max(removed, after) + 1, to: this.through }, query);
      const isStored = (each: number): boolean => each >= firstCounter && each < this.nextCounter;
      return await (view?.schedulePage(scan, query, isStored) ?? schedulePage([await scan(0)], query, isStored));
    };
    return await retryIfOvertaken(
      group,
      async () => (await index.query(this.through, run, this.slices)) ?? (await run()),
    );
  }
}
