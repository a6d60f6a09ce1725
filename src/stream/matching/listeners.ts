import { runSliced, Wakeup } from '../../async/index.ts';
import { actorId, counter, type Work } from '../../base/index.ts';
import {
  eventsIn,
  type Filter,
  openingStoredBatch,
  type PackedBody,
  positionsOf,
  selectingEvents,
} from '../../codecs/index.ts';
import { NO_PRODUCER, type NonDurableEvent, type StoredBatch } from '../../event/index.ts';
import { ValidationQueue } from '../append/validation-queue.ts';
import type { BufferedBatch } from '../context/listener-buffer.ts';
import type { StreamsBudget } from '../context/stream-options.ts';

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

type Budget = Pick<StreamsBudget, 'slices' | 'listenerBuffer'>;

/** A subscriber to non-durable events, with its pending batches. */
export class Listener {
  private readonly budget: Budget;
  private readonly filter: Filter;
  /** Pending batches, each with its number of matching events. */
  private readonly waiting = new Map<BufferedBatch, number>();
  private dropped = 0;
  private readonly changed = new Wakeup();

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
      this.changed.wake();
    };
    stored.then(end, end);
    while (!isOver) {
      if (this.waiting.size + this.dropped === 0) {
        await this.changed.wait();
        continue;
      }
      await whenOpen();
      yield await this.take();
    }
  }

  /** Queues a batch if any of its events match the filter, and returns whether it did. */
  async offer(buffered: BufferedBatch): Promise<boolean> {
    const selection = await runSliced(this.budget.slices, selecting(buffered.batch, this.filter));
    if (selection === 'none') return false;
    this.waiting.set(buffered, positionsOf(selection, buffered.batch.header.count).length);
    buffered.listeners.add(this);
    this.changed.wake();
    return true;
  }

  miss(buffered: BufferedBatch): void {
    this.dropped += this.waiting.get(buffered) ?? 0;
    this.waiting.delete(buffered);
  }

  leave(): void {
    for (const buffered of this.waiting.keys()) this.release(buffered);
  }

  private async take(): Promise<ListenerDelivery> {
    const { dropped } = this;
    this.dropped = 0;
    const [buffered] = this.waiting.keys();
    if (buffered === undefined) return { events: [], dropped };
    this.release(buffered);
    return { events: await runSliced(this.budget.slices, selected(buffered.batch, this.filter)), dropped };
  }

  private release(buffered: BufferedBatch): void {
    this.waiting.delete(buffered);
    buffered.listeners.delete(this);
    if (buffered.listeners.size === 0) this.budget.listenerBuffer.remove(buffered);
  }
}

/**
 * The listeners of a stream on this node. A listener is a tail read that has caught up and also wants non-durable
 * events.
 */
export class Listeners {
  private readonly budget: Budget;
  private readonly listening = new Set<Listener>();
  private readonly validationQueue = new ValidationQueue();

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
  async deliver(batch: NonDurableBatch): Promise<boolean> {
    if (this.listening.size === 0) return false;
    return await this.validationQueue.run(batch.body.body.byteLength, () => this.publishNext(asStoredBatch(batch)));
  }

  private async publishNext(batch: StoredBatch): Promise<boolean> {
    const buffered: BufferedBatch = { batch, listeners: new Set() };
    let isWanted = false;
    for (const listener of this.listening) if (await listener.offer(buffered)) isWanted = true;
    if (buffered.listeners.size > 0) this.budget.listenerBuffer.add(buffered);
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
