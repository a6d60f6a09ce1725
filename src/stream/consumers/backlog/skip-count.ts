import { FlotillaError } from '../../../base/index.ts';
import { DEFAULT_GLOB, isQuery } from '../../../event/index.ts';
import {
  type Ancestry,
  type ConsumerGroup,
  type CounterRange,
  Cursors,
  firstUncountedOf,
  hasQueues,
  isIn,
  isQueueName,
  mergeRanges,
  type StoredFilter,
} from '../../../state-machines/stream/index.ts';
import { firstOf } from '../../base/stream-group.ts';
import { openFilter } from '../base/group-filters.ts';
import { type CountedLog, EventSet, scanToCount } from '../base/tally.ts';

/** The unsettled events that retention is about to remove, read in advance so that the filter can be applied. */
interface Preview {
  readonly events: Map<string, Previewed>;
  readonly first: number;
  /** The cursors at the time. */
  readonly cursors: Cursors;
  /** The number of the events that those cursors covered. */
  deferredCount: number;
  through: number;
}

/** The events of a preview that have the same cursors. */
interface Previewed {
  /** Set if their ordering key was deferred. */
  readonly key: string | undefined;
  /** Set if the consumer group has queues. A queue's cursor can come to cover any of them. */
  readonly queue: string | undefined;
  readonly counters: number[];
}

/** Without a filter, a preview only excludes system events, which is not worth rereading a busy stream for. */
const UNFILTERED_PREVIEW_EVENTS = 10_000;

/**
 * Counts the events that retention removes before a consumer group has read them. A filter cannot be applied to removed
 * events, so they are read in advance (a preview). Without a preview, every unsettled event counts, whether it matched
 * or not, and so does every event after the cursor of a deferred key.
 */
export class SkipCount {
  private readonly log: CountedLog;
  private readonly name: string;
  private preview: Preview | undefined;
  /** Removed events before this counter have been counted. */
  private next = 1;
  /** The number of skipped events not yet added to the consumer group's progress. */
  private untaken = 0;

  constructor(log: CountedLog, name: string) {
    this.log = log;
    this.name = name;
  }

  /** Reads the events before `firstKept`, for as long as `hasTime` allows. */
  async prepare(group: ConsumerGroup, firstKept: number, hasTime: () => boolean): Promise<void> {
    const { firstCounter } = firstOf(this.log.group);
    const set = EventSet.unsettled(group, firstCounter, firstKept - 1);
    const [range] = set.extent;
    if (range === undefined || !hasTime()) return;
    const { cursors } = set.deferred;
    const isLong = this.log.group.state.machine.ancestry.count(range[0] + 1, set.end) > UNFILTERED_PREVIEW_EVENTS;
    if (isLong && cursors.isEmpty && isUnfiltered(group.settings.filter)) return;
    const preview: Preview = {
      events: new Map(),
      first: firstCounter,
      cursors,
      deferredCount: 0,
      through: range[0] - 1,
    };
    this.preview = preview;
    try {
      await scanToCount(this.log, openFilter(group), [range[0], set.end], ({ events, through }) => {
        for (const event of events.filter((each) => set.has(each))) {
          const key = set.deferred.keyOf(event);
          const queue = hasQueues(group.settings) ? set.deferred.queueNameOf(event) : undefined;
          const name = `${queue ?? ''} ${key ?? ''}`;
          preview.events.getOrInsert(name, { key, queue, counters: [] }).counters.push(event.id.counter);
          if (set.deferred.has(event)) preview.deferredCount++;
        }
        preview.through = through;
        return hasTime();
      });
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
    }
  }

  /** Call when a runner stops, because skips that it has not committed must be counted again. */
  restart(): void {
    this.next = 1;
    this.untaken = 0;
  }

  /** Returns the number of skipped events that are not committed yet, for a consumer group that has no runner. */
  whileIdle(): number {
    this.untaken = this.take(0, () => 0);
    return this.untaken;
  }

  /**
   * Returns the number of events skipped since the last call. Excludes events that the runner has already read
   * according to its cursors, and the `carried` ones, which it counts itself.
   */
  take(
    feedThrough: number,
    nextOf: (name: string) => number | undefined,
    carried: readonly CounterRange[] = [],
  ): number {
    const { firstCounter } = firstOf(this.log.group);
    const { groups, ancestry } = this.log.group.state.machine;
    const group = groups.get(this.name);
    let count = this.untaken;
    this.untaken = 0;
    if (group === undefined || firstCounter === this.next) return count;
    const cancelled = mergeRanges([...(group.cancelled ?? []), ...carried]);
    const unread = (first: number, last: number): number =>
      countUnsettled({ ...group, cancelled }, ancestry, Math.max(first, feedThrough + 1), last);
    const { events, first = firstCounter, through = firstCounter } = this.preview ?? {};
    count += unread(this.next, first - 1) + unread(through + 1, firstCounter - 1);
    count += this.unseenDeferred(group, firstCounter - 1);
    const cursorOf = (name?: string): number => (name === undefined ? undefined : nextOf(name)) ?? firstCounter;
    for (const { key, queue, counters } of events?.values() ?? []) {
      const next = Math.min(cursorOf(key), cursorOf(queue), key === undefined ? feedThrough + 1 : firstCounter);
      count += counters.filter((each) => each >= next && each < firstCounter && !isIn(cancelled, each)).length;
    }
    if (first < firstCounter) this.preview = undefined;
    this.next = firstCounter;
    return count;
  }

  /**
   * Returns how many removed events up to `end` may have had deferred keys without being in the preview. The position
   * and the settled ranges cover these events, so they would otherwise count as settled.
   */
  private unseenDeferred(group: ConsumerGroup, end: number): number {
    const { preview } = this;
    const { ancestry } = this.log.group.state.machine;
    const passed = (first: number, last: number): number =>
      first > last ? 0 : ancestry.count(first, last) - countUnsettled(group, ancestry, first, last);
    const start = Math.max(this.next, firstUncountedOf(group));
    const before = passed(start, preview === undefined ? end : preview.first - 1);
    if (preview === undefined) return before;
    const isNewKey = (name: string): boolean => !isQueueName(name) && preview.cursors.get(name) === undefined;
    const deferredSince = Cursors.from(group.deferred?.filter(([name]) => isNewKey(name)));
    const unseen = Math.min(end + 1, Math.max(preview.first, firstUncountedOf(group, deferredSince)));
    const after = passed(Math.max(start, preview.through + 1), unseen - 1);
    return before + Math.ceil(after * deferredShare(preview, ancestry)) + passed(unseen, end);
  }
}

function countUnsettled(group: ConsumerGroup, ancestry: Ancestry, first: number, last: number): number {
  if (first > last) return 0;
  return EventSet.unsettled(group, first, last).ranges.reduce((sum, [from, to]) => sum + ancestry.count(from, to), 0);
}

/** The fraction of a preview's events that had deferred keys, or 1 if it found none to extrapolate from. */
function deferredShare({ deferredCount, cursors, first, through }: Preview, ancestry: Ancestry): number {
  return deferredCount === 0 ? 1 : deferredCount / ancestry.count(Math.max(first, cursors.first), through);
}

function isUnfiltered(filter: StoredFilter): boolean {
  const { globs, exclude, types, where } = filter;
  if (isQuery(filter)) return false;
  return globs.every((glob) => glob === DEFAULT_GLOB) && exclude.length + types.length + where.length === 0;
}
