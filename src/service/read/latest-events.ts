import { runSliced } from '../../async/index.js';
import { counter, LIMITS } from '../../base/index.js';
import { type Event, sizeOf } from '../../event/index.js';
import { type LastBatch, retryIfOvertaken, type Stream } from '../../stream/index.js';
import { removed } from './read-position.js';
import type { ReadRange } from './read-request.js';
import type { Reader } from './read-resources.js';

/** The counters between `afterCounter` and `beforeCounter`, exclusive. */
export type CounterBounds = Pick<ReadRange, 'afterCounter' | 'beforeCounter'>;

/**
 * Selects the newest event of each namespace in a range, ordered by id. It lists the namespaces to learn their last
 * ids, and lists them again if it could not keep them all.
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
  /** The counters that no listing has covered yet. */
  private unlisted: CounterBounds | undefined;

  /** `range` determines which event of a namespace is the newest. `bounds` only filters the results. */
  constructor(
    stream: Stream,
    range: ReadRange,
    reader: Reader,
    order: { bounds: CounterBounds; backwards: boolean; tail?: boolean },
  ) {
    this.stream = stream;
    this.range = range;
    this.reader = reader;
    this.backwards = order.backwards;
    this.maySkip = order.backwards || order.tail === true;
    this.unlisted = order.bounds;
  }

  /**
   * Must be called before each {@link take}, while the reader holds no memory, because it may wait for other listings.
   */
  async hasMore(): Promise<boolean> {
    const { unlisted } = this;
    if (this.counters.length === 0 && unlisted !== undefined) {
      // A short listing from the index does not need one of the node's listing slots.
      const isShort = this.stream.index.isUsable && (await this.list(unlisted, LIMITS.listedNamespaces));
      if (!isShort) await this.reader.withListing(async () => void (await this.list(unlisted)));
      if (unlisted.afterCounter + 1 < this.stream.first.firstCounter) await this.refuseGap();
    }
    return this.counters.length > 0;
  }

  /** Reads up to `limit` of the next events, and returns those that pass the filter. */
  async take(limit: number): Promise<Event[]> {
    const { stream, reader } = this;
    const { condition } = this.range.filter;
    const events: Event[] = [];
    const lastBatch: LastBatch = {};
    for (let bytes = 0; bytes < LIMITS.readResponseBytes && events.length < limit; ) {
      const next = this.counters.pop();
      if (next === undefined) break;
      if (reader.isDue) await reader.next();
      const event = await retryIfOvertaken(stream.group, () => stream.events.get(counter(next), reader, lastBatch));
      if (event === undefined) await this.refuseGap();
      else this.hasStarted = true;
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

  /** Returns false, and changes nothing, if there are more than `namesMax` namespaces. */
  private async list(
    { afterCounter, beforeCounter }: CounterBounds,
    namesMax = Number.POSITIVE_INFINITY,
  ): Promise<boolean> {
    const { stream, range, reader, backwards } = this;
    let counters: number[] = [];
    let names = 0;
    let isComplete = true;
    const trim = (): void => {
      const sorted = Float64Array.from(counters).sort();
      isComplete &&= sorted.length <= LIMITS.latestCounters;
      counters = Array.from((backwards ? sorted : sorted.reverse()).subarray(-LIMITS.latestCounters));
    };
    for await (const { last } of stream.namespaces({ namespaces: range.filter.namespaces, after: '', range }, reader)) {
      if (++names > namesMax) return false;
      if (last.counter <= afterCounter || last.counter >= beforeCounter) continue;
      if (counters.push(last.counter) === 2 * LIMITS.latestCounters) trim();
    }
    trim();
    const [farthest = 0] = counters;
    const rest = backwards ? { afterCounter, beforeCounter: farthest } : { afterCounter: farthest, beforeCounter };
    this.counters = counters;
    this.unlisted = isComplete ? undefined : rest;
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
  const latest = new LatestEvents(stream, range, reader, { bounds, backwards: true });
  for (let missing = count; await latest.hasMore(); ) {
    const events = await reader.withRecords(() => latest.take(missing));
    const first = events[missing - 1];
    if (first !== undefined) return { ...bounds, afterCounter: first.id.counter - 1 };
    missing -= events.length;
  }
  return bounds;
}
