import { BoundedQueue } from '../../base/index.js';
import type { GroupOrder } from '../../machine/stream/index.js';
import type { OpenEvent } from './open-event.js';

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

  private laneOf({ namespace }: OpenEvent): string | undefined {
    if (this.order === 'none') return undefined;
    return this.order === 'namespace' ? namespace : '';
  }
}
