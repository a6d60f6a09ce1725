import { BoundedQueue } from '../../base/index.js';
import type { GroupOrder } from '../../machine/stream/index.js';
import type { Lane, OpenEvent } from './open-event.js';

/** Lanes without events are kept for their next ones: as many as have events, and so many more. */
const SPARE_LANES = 64;

/**
 * Which events may be delivered now. Those of a lane go out one by one, each when the one before it is settled: a lane
 * is a namespace, or all there is, as the order of the group says. Without an order there are no lanes.
 *
 * The queues have no bound of their own: the runner reads on only while fewer than `LIMITS.groupEvents` are open.
 */
export class Lanes {
  private readonly order: GroupOrder;
  private lanes = new Map<string, Lane>();
  /** So many lanes have events. */
  private busy = 0;
  private readonly fresh = new BoundedQueue<OpenEvent>(Number.POSITIVE_INFINITY);
  /** They were delivered before, and go first. */
  private readonly failed = new BoundedQueue<OpenEvent>(Number.POSITIVE_INFINITY);

  constructor(order: GroupOrder) {
    this.order = order;
  }

  /** `isPaused`: it does not go out yet. Returns whether it is the next of its lane all the same: see {@link again}. */
  add(open: OpenEvent, isPaused = false): boolean {
    const last = this.order === 'none' ? undefined : this.enter(open);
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
    const { lane, behind } = open;
    open.behind = undefined;
    if (behind !== undefined) this.fresh.push(behind);
    else if (lane?.last === open) this.vacate(lane);
  }

  /** Makes an event the last of its lane, and returns the one before it. */
  private enter(open: OpenEvent): OpenEvent | undefined {
    const name = this.order === 'namespace' ? open.namespace : '';
    let lane = this.lanes.get(name);
    if (lane === undefined) {
      lane = { name, last: undefined };
      this.lanes.set(name, lane);
    }
    // The same text: the event's own copy of it is garbage now, and the collector need not move it.
    if (this.order === 'namespace') open.namespace = lane.name;
    const { last } = lane;
    if (last === undefined) this.busy++;
    lane.last = open;
    open.lane = lane;
    return last;
  }

  private vacate(lane: Lane): void {
    lane.last = undefined;
    this.busy--;
    if (this.lanes.size <= 2 * this.busy + SPARE_LANES) return;
    const kept = new Map<string, Lane>();
    for (const each of this.lanes.values()) if (each.last !== undefined) kept.set(each.name, each);
    this.lanes = kept;
  }
}
