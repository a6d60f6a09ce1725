import { BoundedQueue } from '../../../base/index.ts';
import type { DeliveryState } from '../base/delivery-state.ts';
import type { EventQueue, OpenEvent } from '../base/open-event.ts';
import type { RateLimiter } from './rate-limiter.ts';

/** A tenant that has jobs in memory or a deferred queue. */
export class Tenant {
  /** The replicated state has only the hash, so a new runner learns the name from the tenant's first event. */
  name: string | undefined = undefined;
  /** Computed when it is first needed. */
  hash: string | undefined = undefined;
  /** By priority. */
  readonly queues: (Queue | undefined)[] = [];
  /** The number of its jobs that consumers hold. */
  running = 0;
  /** The number of its jobs whose turn has come, but that have not been sent yet. */
  chosen = 0;
  limiter: RateLimiter | undefined = undefined;
  /** Set while its queues miss their turns because of this limit. */
  limitedBy: 'maxInFlight' | 'rateLimit' | undefined = undefined;
}

/** Is told what the events of a queue do. */
export interface QueueOwner {
  leftAhead(queue: Queue, open: OpenEvent): void;
  leaseEnded(tenant: Tenant): void;
  /** Called when an event is closed, or its delay ends. */
  shrank(queue: Queue): void;
}

/** The jobs of one priority and one tenant. Those from `next` on are only in the log. */
export class Queue implements EventQueue {
  readonly tenant: Tenant;
  readonly priority: number;
  /** The events that are ready for their first delivery. */
  readonly fresh = new BoundedQueue<OpenEvent>(Number.POSITIVE_INFINITY);
  readonly retries = new BoundedQueue<OpenEvent>(Number.POSITIVE_INFINITY);
  /** Unloaded events whose delay has ended. Some may have left `Backoffs` since. */
  readonly due = new BoundedQueue<OpenEvent>(Number.POSITIVE_INFINITY);
  /** The numbers of its events in memory: all of them, and those in the states `backoff` and `leased` or `settling`. */
  openCount = 0;
  backoffCount = 0;
  runningCount = 0;
  /** The events that were read for it and have never left the states `waiting` and `queued`. */
  aheadCount = 0;
  aheadBytes = 0;
  /** The cursor, while the queue is deferred. */
  next: number | undefined = undefined;
  /** More events are recalled once `aheadCount` has dropped to this. */
  refillAt = 0;
  /** The cursor cannot move back to this counter, because an event there may be settled or have failed. */
  pinned = 0;
  /** Whether it is waiting for its turn. */
  isInLine = false;
  /** Set from a turn without a ready event until the next recall. */
  hasMissedTurn = false;
  /** Set if the last recall made no event ready. Lower priorities do not wait for the next one. */
  isSearching = false;
  /** The number of recalls that will use the index, because a scan of the log found too little. */
  indexedRecalls = 0;
  private prefersFresh = false;
  private readonly owner: QueueOwner;

  constructor(tenant: Tenant, priority: number, owner: QueueOwner) {
    this.tenant = tenant;
    this.priority = priority;
    this.owner = owner;
  }

  get readyCount(): number {
    return this.fresh.length + this.retries.length;
  }

  /** Whether it has jobs that could start, or could be read in order to start. */
  get wantsTurn(): boolean {
    return this.readyCount + this.due.length > 0 || this.next !== undefined;
  }

  /** Retries go first. Under a rate limit they alternate with new events, or a few could use the whole rate. */
  shift(alternates: boolean): OpenEvent | undefined {
    const { fresh, retries } = this;
    if (retries.length === 0) return fresh.shift();
    this.prefersFresh = alternates && !this.prefersFresh;
    return (this.prefersFresh ? fresh.shift() : undefined) ?? retries.shift();
  }

  pin({ counter, copies }: OpenEvent): void {
    if (copies === undefined && counter > this.pinned) this.pinned = counter;
  }

  moved(open: OpenEvent, from: DeliveryState): void {
    const { state } = open;
    if (state !== 'queued') this.pin(open);
    if (open.isAhead && state !== 'queued') {
      open.isAhead = false;
      this.owner.leftAhead(this, open);
    }
    if (isRunning(from) && !isRunning(state)) {
      this.runningCount--;
      this.owner.leaseEnded(this.tenant);
    }
    if (state === 'backoff') this.backoffCount++;
    else if (from === 'backoff') this.backoffCount--;
    if (state === 'closed') this.openCount--;
    if (state === 'closed' || from === 'backoff') this.owner.shrank(this);
  }
}

export function isRunning(state: DeliveryState): boolean {
  return state === 'leased' || state === 'settling';
}

/** Every event in the memory of a consumer group with queues has one. */
export function queueOf({ queue }: OpenEvent): Queue {
  return queue as Queue;
}
