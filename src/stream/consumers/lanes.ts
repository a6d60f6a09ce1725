import { BoundedQueue, type GroupOrder } from '../../base/index.js';
import type { Lane, OpenEvent } from './open-event.js';

/** Empty lanes are kept for reuse and dropped in bulk, because inserting into a large map is expensive. */
const LANES_PER_BUSY_LANE = 6;
const SPARE_LANES = 64;

/**
 * Decides which events are ready for their first delivery. The events of a lane become ready one at a time, each when
 * its predecessor is settled. Depending on the order, a lane is a namespace or the whole stream.
 *
 * The queues are limited by `ReadAhead`, which fills them.
 */
export class Lanes {
  private readonly order: GroupOrder;
  private lanes = new Map<string, Lane>();
  /** The number of lanes with events. */
  private busy = 0;
  private readonly ready = new BoundedQueue<OpenEvent>(Number.POSITIVE_INFINITY);

  constructor(order: GroupOrder) {
    this.order = order;
  }

  /** Returns true if the event is first in its lane and was delivered before. The caller must then redeliver it. */
  add(open: OpenEvent): boolean {
    // The cursor of a deferred namespace needs its events in order, even if the order has been changed to `none`.
    const last = this.order === 'none' && !open.isReloaded ? undefined : this.enter(open);
    if (last !== undefined) last.behind = open;
    else if (open.history !== undefined) return true;
    else this.ready.push(open);
    return false;
  }

  get(namespace: string): Lane | undefined {
    return this.lanes.get(namespace);
  }

  all(): Iterable<Lane> {
    return this.lanes.values();
  }

  get readyCount(): number {
    return this.ready.length;
  }

  next(): OpenEvent | undefined {
    return this.ready.shift();
  }

  settled(open: OpenEvent): void {
    const { lane, behind } = open;
    if (lane === undefined) return;
    open.behind = undefined;
    lane.first = behind;
    if (behind !== undefined) this.ready.push(behind);
    else if (lane.last === open) this.vacate(lane);
  }

  /** Removes matching events from the ready queue. They stay first in their lanes until they are settled. */
  takeReady(matches: (open: OpenEvent) => boolean): OpenEvent[] {
    return takeFrom(this.ready, matches);
  }

  /** Removes the matching events that wait after the first one of a lane. */
  takeWaiting(lane: Lane, matches: (open: OpenEvent) => boolean): OpenEvent[] {
    const taken: OpenEvent[] = [];
    let last = lane.first;
    while (last?.behind !== undefined) {
      if (matches(last.behind)) {
        taken.push(last.behind);
        last.behind = last.behind.behind;
      } else last = last.behind;
    }
    lane.last = last;
    return taken;
  }

  /** Appends an event to its lane and returns its predecessor. */
  private enter(open: OpenEvent): OpenEvent | undefined {
    const name = this.order === 'all' ? '' : open.namespace;
    let lane = this.lanes.get(name);
    if (lane === undefined) {
      lane = { name, first: undefined, last: undefined, lastSettled: 0 };
      this.lanes.set(name, lane);
    }
    // Sharing the string lets the event's own copy be collected in the young generation.
    if (this.order === 'namespace') open.namespace = lane.name;
    const { last } = lane;
    if (last === undefined) {
      this.busy++;
      lane.first = open;
    }
    lane.last = open;
    open.lane = lane;
    return last;
  }

  private vacate(lane: Lane): void {
    lane.last = undefined;
    this.busy--;
    if (this.lanes.size <= LANES_PER_BUSY_LANE * this.busy + SPARE_LANES) return;
    const kept = new Map<string, Lane>();
    for (const each of this.lanes.values()) if (each.last !== undefined) kept.set(each.name, each);
    this.lanes = kept;
  }
}

/** Removes the matching events from a queue. */
export function takeFrom(queue: BoundedQueue<OpenEvent>, matches: (open: OpenEvent) => boolean): OpenEvent[] {
  const taken: OpenEvent[] = [];
  for (const open of queue.drain()) (matches(open) ? taken : queue).push(open);
  return taken;
}
