import { runSliced } from '../async/index.js';
import { actorId, counter, type Work } from '../base/index.js';
import { NO_PRODUCER, type NonDurableEvent, type StoredBatch } from '../event/index.js';
import {
  eventsIn,
  type Filter,
  openingStoredBatch,
  type PackedBody,
  positionsOf,
  selectingEvents,
} from '../wire/index.js';
import type { BufferedBatch } from './listener-buffer.js';
import type { StreamsBudget } from './stream-group.js';
import { ValidationQueue } from './validation-queue.js';

/** Non-durable events, which the stream's leader delivers to current listeners without storing them. */
export interface NonDurableBatch {
  readonly body: PackedBody;
  /** UTC milliseconds on the leader's clock. */
  readonly timestampMs: number;
}

/** One delivery to a listener. */
export interface ListenerDelivery {
  readonly events: readonly NonDurableEvent[];
  /** The number of preceding events that were dropped because the listener was too slow. */
  readonly dropped: number;
}

type Budget = Pick<StreamsBudget, 'turns' | 'unheard'>;

/** A subscriber to non-durable events, with its pending batches. */
export class Listener {
  private readonly budget: Budget;
  private readonly filter: Filter;
  /** Pending batches, each with its number of matching events. */
  private readonly waiting = new Map<BufferedBatch, number>();
  private dropped = 0;
  private wake: () => void = () => undefined;

  constructor(budget: Budget, filter: Filter) {
    this.budget = budget;
    this.filter = filter;
  }

  /** Yields deliveries until the `stored` promise settles, waiting for `whenOpen` before each one. */
  async *until(
    stored: Promise<unknown>,
    whenOpen: () => Promise<void> | undefined,
  ): AsyncGenerator<ListenerDelivery, void, undefined> {
    let isOver = false;
    const end = (): void => {
      isOver = true;
      this.wake();
    };
    stored.then(end, end);
    while (!isOver) {
      if (this.waiting.size + this.dropped === 0) {
        await new Promise<void>((resolve) => {
          this.wake = resolve;
        });
        continue;
      }
      await whenOpen();
      yield await this.take();
    }
  }

  /** Queues a batch if any of its events match the filter, and returns whether it did. */
  async offer(unheard: BufferedBatch): Promise<boolean> {
    const selection = await runSliced(this.budget.turns, selecting(unheard.batch, this.filter));
    if (selection === 'none') return false;
    this.waiting.set(unheard, positionsOf(selection, unheard.batch.header.count).length);
    unheard.listeners.add(this);
    this.wake();
    return true;
  }

  miss(unheard: BufferedBatch): void {
    this.dropped += this.waiting.get(unheard) ?? 0;
    this.waiting.delete(unheard);
  }

  leave(): void {
    for (const unheard of this.waiting.keys()) this.release(unheard);
  }

  private async take(): Promise<ListenerDelivery> {
    const { dropped } = this;
    this.dropped = 0;
    const [unheard] = this.waiting.keys();
    if (unheard === undefined) return { events: [], dropped };
    this.release(unheard);
    return { events: await runSliced(this.budget.turns, selected(unheard.batch, this.filter)), dropped };
  }

  private release(unheard: BufferedBatch): void {
    this.waiting.delete(unheard);
    unheard.listeners.delete(this);
    if (unheard.listeners.size === 0) this.budget.unheard.remove(unheard);
  }
}

/**
 * The listeners of a stream on this node. A listener is a tail read that has caught up and also wants non-durable
 * events.
 */
export class Listeners {
  private readonly budget: Budget;
  private readonly listening = new Set<Listener>();
  private readonly line = new ValidationQueue();

  constructor(budget: Budget) {
    this.budget = budget;
  }

  /** Calls `run` with a listener for the events that match the filter. */
  async with<Result>(filter: Filter, run: (listener: Listener) => Promise<Result>): Promise<Result> {
    const listener = new Listener(this.budget, filter);
    this.listening.add(listener);
    try {
      return await run(listener);
    } finally {
      this.listening.delete(listener);
      listener.leave();
    }
  }

  /**
   * Queues a batch for the listeners without waiting for them to read it, preserving batch order. Resolves to whether
   * any listener matched. Rejects with TOO_MANY_REQUESTS if too many batches are queued.
   */
  async hand(batch: NonDurableBatch): Promise<boolean> {
    if (this.listening.size === 0) return false;
    return await this.line.run(batch.body.body.byteLength, () => this.publishNext(asStoredBatch(batch)));
  }

  private async publishNext(batch: StoredBatch): Promise<boolean> {
    const unheard: BufferedBatch = { batch, listeners: new Set() };
    let isWanted = false;
    for (const listener of this.listening) if (await listener.offer(unheard)) isWanted = true;
    if (unheard.listeners.size > 0) this.budget.unheard.add(unheard);
    return isWanted;
  }
}

function selecting(batch: StoredBatch, filter: Filter): ReturnType<typeof selectingEvents> {
  return selectingEvents(batch, filter, 0, Number.POSITIVE_INFINITY);
}

function* selected(batch: StoredBatch, filter: Filter): Work<NonDurableEvent[]> {
  const positions = positionsOf(yield* selecting(batch, filter), batch.header.count);
  const events: NonDurableEvent[] = [];
  for (const { id: _, ...event } of eventsIn(batch, yield* openingStoredBatch(batch), positions)) {
    events.push(event);
    yield;
  }
  return events;
}

/** Wraps a non-durable batch as a stored one, so that the same filter code applies. */
function asStoredBatch({ body: { body, count, checksum }, timestampMs }: NonDurableBatch): StoredBatch {
  const header = { ...NO_PRODUCER, flags: 0, actor: actorId(1), count, baseCounter: counter(1), timestampMs };
  return { header: { ...header, bodyLength: body.byteLength, bodyChecksum: checksum }, body, bytes: body };
}
