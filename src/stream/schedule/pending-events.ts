import { counter, LIMITS, type LogIndex } from '../../base/index.js';
import { type Event, type NamespaceFilter, type ScheduleKey, sizeOf } from '../../event/index.js';
import { END_OF_SCHEDULE } from '../../machine/stream/index.js';
import {
  type EventIndex,
  type IndexTree,
  type SchedulePage,
  type ScheduleQuery,
  scanSchedule,
  schedulePage,
} from '../event-index/index.js';
import type { EventLookup, LastBatch } from '../event-lookup.js';
import type { Turns } from '../ports.js';
import { firstOf, notOvertaken, type StreamGroup } from '../stream-group.js';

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
  /** Only events that are due by this time. */
  readonly dueByMs?: number;
  readonly namespaces?: Pick<NamespaceFilter, 'matches'>;
  readonly limit?: number;
}

/** Reads the pending events among those that were applied when this object was created. */
export class PendingEvents {
  readonly through: LogIndex;
  private readonly nextCounter: number;
  private readonly first: ScheduleKey;
  private readonly source: ScheduleSource;
  private readonly turns: Turns;

  constructor(source: ScheduleSource, turns: Turns) {
    const { appliedIndex, nextCounter, schedule } = source.group.state.machine;
    this.through = appliedIndex;
    this.nextCounter = nextCounter;
    this.first = schedule?.next ?? END_OF_SCHEDULE;
    this.source = source;
    this.turns = turns;
  }

  /** One page, in the order of delivery. */
  async read({ from = this.first, dueByMs, namespaces, limit }: PendingSelection): Promise<PendingPage> {
    const { source, turns } = this;
    const end: ScheduleKey = dueByMs === undefined ? END_OF_SCHEDULE : [dueByMs + 1, 0];
    const { keys, next } = await this.keys({ order: 'dueTime', from, end, limit: LIMITS.scheduleKeys });
    const events: Event[] = [];
    const last: LastBatch = {};
    let bytes = 0;
    for (const key of keys) {
      if (bytes >= LIMITS.scheduleBytes || events.length === limit) return { events, next: key };
      if (turns.isDue) await turns.next();
      const event = await notOvertaken(source.group, () => source.events.get(counter(key[1]), turns, last));
      if (event === undefined || namespaces?.matches(event.namespace) === false) continue;
      // A view of the data would retain the event's whole record.
      events.push({ ...event, data: Buffer.from(event.data) });
      bytes += sizeOf(event);
    }
    return { events, next };
  }

  async has(key: ScheduleKey): Promise<boolean> {
    const { keys } = await this.keys({ order: 'dueTime', from: key, end: [key[0], key[1] + 1], limit: 2 });
    return keys.length > 0;
  }

  /** The keys of the events below a counter, a page at a time. */
  async *below(endCounter: number): AsyncGenerator<readonly ScheduleKey[], void, undefined> {
    let from: ScheduleKey | undefined = [0, firstOf(this.source.group).firstCounter];
    while (from !== undefined && from[1] < endCounter) {
      const limit = Math.min(LIMITS.scheduleCountedKeys, 2 * (endCounter - from[1]));
      const page: SchedulePage = await this.keys({ order: 'scheduledId', from, end: [0, endCounter], limit });
      yield page.keys;
      from = page.next;
    }
  }

  private async keys(terms: Omit<ScheduleQuery, 'turns'>): Promise<SchedulePage> {
    if (this.first[0] === END_OF_SCHEDULE[0]) return { keys: [], next: undefined };
    const { group, index } = this.source;
    const query = { turns: this.turns, ...terms };
    const run = async (tree?: IndexTree): Promise<SchedulePage> => {
      const { firstCounter, index: removed } = firstOf(group);
      const cursors = tree?.parts.map((part) => part.cursor()) ?? [];
      const uncovered = { from: Math.max(removed, tree?.tail.index ?? 0) + 1, to: this.through };
      const scanned = await scanSchedule(group, uncovered, query);
      return await schedulePage(
        [...cursors, scanned],
        query,
        (each) => each >= firstCounter && each < this.nextCounter,
      );
    };
    return await notOvertaken(group, async () => (await index.query(this.through, run)) ?? (await run()));
  }
}
