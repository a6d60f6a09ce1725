import { runSliced } from '../../async/index.ts';
import { counter, LIMITS } from '../../base/index.ts';
import { type Event, sizeOf } from '../../event/index.ts';
import { type LastBatch, retryIfOvertaken, type Stream } from '../../stream/index.ts';
import { type CounterBounds, type Stretch, walkLatest } from './latest-walk.ts';
import { removed } from './read-position.ts';
import type { ReadRange } from './read-request.ts';
import type { Reader } from './read-resources.ts';

/** Testing one event costs about as much as listing this many names. */
const NAMES_PER_EVENT = 4;
/** Each attempt at a listing may visit this many times as many names as the last. */
const LISTING_GROWTH = 4;
const WALKED_EVENTS = { min: 16, max: 2048 };

/**
 * Selects the newest event of each namespace in a range, ordered by id.
 *
 * A listing finds their ids at a cost per name, and cannot stop early. A walk finds them at a cost per event, including
 * replaced events. A short listing is tried first, and a longer one whenever the walk has cost as much as that would.
 */
export class LatestEvents {
  private readonly stream: Stream;
  private readonly range: ReadRange;
  private readonly reader: Reader;
  private readonly backwards: boolean;
  /**
   * Whether events removed by retention may be skipped. A backward read ends when it reaches them, and a tail later
   * receives the newer events that replace them.
   */
  private readonly maySkip: boolean;
  private hasStarted = false;
  /** The counters to read next, in reverse order. */
  private counters: number[] = [];
  /** The counters that no listing or walk has covered yet. */
  private rest: Stretch | undefined;
  /** The number of names that the next listing may visit. */
  private namesMax: number;
  /** The number of events to walk before that listing. */
  private untilListing = 0;
  /** The number of events in the next walk. */
  private stride: number;

  /** `range` determines which event of a namespace is the newest. `bounds` only filters the results. */
  constructor(
    stream: Stream,
    range: ReadRange,
    reader: Reader,
    order: { bounds: CounterBounds; backwards: boolean; limit: number; tail?: boolean },
  ) {
    this.stream = stream;
    this.range = range;
    this.reader = reader;
    this.backwards = order.backwards;
    this.maySkip = order.backwards || order.tail === true;
    this.rest = { first: range.first, last: range.last, ...order.bounds };
    const returnsEveryName =
      order.limit === Number.POSITIVE_INFINITY &&
      order.bounds.beforeCounter >= range.beforeCounter &&
      range.filter.items === undefined;
    this.namesMax = returnsEveryName ? LIMITS.latestCounters : LIMITS.latestNamespaces;
    this.stride = Math.max(WALKED_EVENTS.min, Math.min(order.limit, LIMITS.latestNamespaces));
  }

  /**
   * Must be called before each {@link take}, while the reader holds no memory, because it may wait for other listings.
   */
  async hasMore(): Promise<boolean> {
    while (this.counters.length === 0 && this.rest !== undefined) {
      const { rest, stream } = this;
      // Without the index, each walk would scan the log.
      if (this.untilListing > 0 && stream.index.actionFor('optional') === 'serve') await this.walk(rest);
      else await this.tryListing(rest);
      if (rest.afterCounter + 1 < stream.first.firstCounter) await this.refuseGap();
    }
    return this.counters.length > 0;
  }

  /** Reads up to `limit` of the next events, and returns those that pass the filter. */
  async take(limit: number): Promise<Event[]> {
    const { stream, reader } = this;
    const { condition } = this.range.filter;
    const events: Event[] = [];
    const lastBatch: LastBatch = {};
    for (let bytes = 0; bytes < LIMITS.readResponseBytes && events.length < limit;) {
      const next = this.counters.pop();
      if (next === undefined) break;
      if (reader.isDue) await reader.next();
      const event = await retryIfOvertaken(stream.group, () => stream.events.get(counter(next), reader, lastBatch));
      if (event !== undefined) this.hasStarted = true;
      // A missing event that has not expired was erased, which is not a gap.
      else if (next < stream.first.firstCounter) await this.refuseGap();
      if (event === undefined || (condition !== undefined && !(await runSliced(reader, condition(event))))) continue;
      // Copy the data, which may be a view that keeps a whole record in memory.
      events.push({ ...event, data: Buffer.from(event.data) });
      bytes += EVENT_OBJECT_BYTES + sizeOf(event);
    }
    return events;
  }

  /** Makes {@link take} return the events with these counters again. */
  putBack(counters: readonly number[]): void {
    this.counters.push(...counters.toReversed());
  }

  /**
   * Handles events removed by retention. Throws after the first result, because skipping them would leave a silent gap.
   */
  private async refuseGap(): Promise<void> {
    if (this.hasStarted && !this.maySkip) throw await removed(this.stream, 'the next event');
  }

  private async walk(stretch: Stretch): Promise<void> {
    const { stream, range, reader, backwards, stride: events } = this;
    const walk = async (): Promise<void> => {
      const { counters, rest } = await retryIfOvertaken(stream.group, () =>
        walkLatest(stream, range, reader, { stretch, backwards, events }),
      );
      this.counters = counters.reverse();
      this.rest = rest;
    };
    await (events > LIMITS.listedNamespaces ? reader.withListing(walk) : walk());
    this.untilListing -= events;
    this.stride = Math.min(WALKED_EVENTS.max, 2 * events);
  }

  private async tryListing(stretch: Stretch): Promise<void> {
    const isUsable = this.stream.index.actionFor('optional') === 'serve';
    const namesMax = isUsable ? this.namesMax : Number.POSITIVE_INFINITY;
    // A short listing from the index does not need one of the node's listing slots.
    let isListed = isUsable && (await this.list(stretch, Math.min(namesMax, LIMITS.listedNamespaces)));
    if (!isListed && namesMax > LIMITS.listedNamespaces)
      await this.reader.withListing(async () => {
        isListed = await this.list(stretch, namesMax);
      });
    if (!isListed) this.namesMax *= LISTING_GROWTH;
    this.untilListing = this.namesMax / NAMES_PER_EVENT;
  }

  /** Returns false, and changes nothing, if the listing would visit more than `namesMax` names. */
  private async list(stretch: Stretch, namesMax: number): Promise<boolean> {
    const { afterCounter, beforeCounter } = stretch;
    const { stream, range, reader, backwards } = this;
    let counters: number[] = [];
    const budget = { names: namesMax };
    let isComplete = true;
    const trim = (): void => {
      const sorted = Float64Array.from(counters).sort();
      isComplete &&= sorted.length <= LIMITS.latestCounters;
      counters = Array.from((backwards ? sorted : sorted.reverse()).subarray(-LIMITS.latestCounters));
    };
    const listing = { namespaces: range.filter.namespaces, after: '', range, expected: namesMax + 1, budget };
    for await (const { last } of stream.namespaces(listing, reader)) {
      if (--budget.names < 0) break;
      if (last.counter <= afterCounter || last.counter >= beforeCounter) continue;
      if (counters.push(last.counter) === 2 * LIMITS.latestCounters) trim();
    }
    if (budget.names < 0) return false;
    trim();
    const [farthest = 0] = counters;
    const rest = backwards ? { ...stretch, beforeCounter: farthest } : { ...stretch, afterCounter: farthest };
    this.counters = counters;
    this.rest = isComplete ? undefined : rest;
    return true;
  }
}

const EVENT_OBJECT_BYTES = 64;

/** Narrows `bounds` to the last `count` of the latest events. */
export async function lastOfLatest(
  stream: Stream,
  range: ReadRange,
  reader: Reader,
  { bounds, count }: { bounds: CounterBounds; count: number },
): Promise<CounterBounds> {
  const latest = new LatestEvents(stream, range, reader, { bounds, backwards: true, limit: count });
  for (let missing = count; await latest.hasMore();) {
    const events = await reader.withRecords(() => latest.take(missing));
    const first = events[missing - 1];
    if (first !== undefined) return { ...bounds, afterCounter: first.id.counter - 1 };
    missing -= events.length;
  }
  return bounds;
}
