import { BoundedQueue } from '../../base/index.js';
import type { Event } from '../../event/index.js';
import type { CounterRange, GroupOrder } from '../../machine/stream/index.js';

/** Where an event stands in the progress of its group. It outlives the event, which may be large. */
export interface Place {
  /** Counter of the first that is settled with it. */
  readonly first: number;
  /** The log says so, or is about to. */
  isSettled: boolean;
}

/** An event that concerns a group and is not settled. */
export interface OpenEvent {
  readonly event: Event;
  /**
   * What is settled with it: it, and all before it that do not concern the group. Of one that was parked and comes
   * again these are counters of copies.
   */
  readonly range: CounterRange;
  /** One that was parked and comes again has none. */
  readonly place: Place | undefined;
  /** That have failed. */
  attempts: number;
  /** The next of its lane, which waits for it. */
  behind?: OpenEvent | undefined;
}

/**
 * Which events may be delivered now. Those of a lane go out one by one, each when the one before it is settled: a lane
 * is a namespace, or all there is, as the order of the group says. Without an order there are no lanes.
 *
 * The queues have no bound of their own: the runner reads on only while fewer than `LIMITS.groupEvents` are open.
 */
export class Lanes {
  private readonly order: GroupOrder;
  /** The last event of each lane. */
  private readonly lanes = new Map<string, OpenEvent>();
  private readonly fresh = new BoundedQueue<OpenEvent>(Number.POSITIVE_INFINITY);
  /** They were delivered before, and go first. */
  private readonly failed = new BoundedQueue<OpenEvent>(Number.POSITIVE_INFINITY);

  constructor(order: GroupOrder) {
    this.order = order;
  }

  /** `isPaused`: it does not go out yet. Returns whether it is the next of its lane all the same: see {@link again}. */
  add(open: OpenEvent, isPaused = false): boolean {
    const key = this.laneOf(open);
    const last = key === undefined ? undefined : this.lanes.get(key);
    if (key !== undefined) this.lanes.set(key, open);
    if (last !== undefined) {
      last.behind = open;
      return false;
    }
    if (!isPaused) this.fresh.push(open);
    return isPaused;
  }

  /** So many may be delivered now. */
  get readyCount(): number {
    return this.failed.length + this.fresh.length;
  }

  get hasNext(): boolean {
    return this.readyCount > 0;
  }

  next(): OpenEvent | undefined {
    return this.failed.shift() ?? this.fresh.shift();
  }

  /** It may be delivered again; those behind it in its lane still wait. */
  again(open: OpenEvent): void {
    this.failed.push(open);
  }

  settled(open: OpenEvent): void {
    const key = this.laneOf(open);
    if (key === undefined) return;
    if (open.behind === undefined) this.lanes.delete(key);
    else this.fresh.push(open.behind);
    open.behind = undefined;
  }

  private laneOf({ event }: OpenEvent): string | undefined {
    if (this.order === 'none') return undefined;
    return this.order === 'namespace' ? event.namespace : '';
  }
}
