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
import { BatchLine } from './batch-line.js';
import { inTurns } from './read-turns.js';
import type { StreamsBudget } from './stream-group.js';
import type { Unheard } from './unheard-batches.js';

/** Events that are not stored: a stream's leader hands them to those who are listening. */
export interface NonDurableBatch {
  readonly body: PackedBody;
  /** UTC milliseconds, by the leader. */
  readonly timestampMs: number;
}

/** What somebody who listens gets at a time. */
export interface Heard {
  readonly events: readonly NonDurableEvent[];
  /** So many before these were dropped, because they were not taken soon enough. */
  readonly dropped: number;
}

type Budget = Pick<StreamsBudget, 'turns' | 'unheard'>;

/** One who listens, and what waits for it. */
export class Listener {
  private readonly budget: Budget;
  private readonly filter: Filter;
  /** With the number of events that it wants of each. */
  private readonly waiting = new Map<Unheard, number>();
  private dropped = 0;
  private wake: () => void = () => undefined;

  constructor(budget: Budget, filter: Filter) {
    this.budget = budget;
    this.filter = filter;
  }

  /** What comes until `stored` is settled, each time as soon as the reader is open for it. */
  async *until(
    stored: Promise<unknown>,
    whenOpen: () => Promise<void> | undefined,
  ): AsyncGenerator<Heard, void, undefined> {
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

  /** Notes a batch, where it has something for this one. */
  async hear(unheard: Unheard): Promise<boolean> {
    const selection = await inTurns(this.budget.turns, selecting(unheard.batch, this.filter));
    if (selection === 'none') return false;
    this.waiting.set(unheard, positionsOf(selection, unheard.batch.header.count).length);
    unheard.listeners.add(this);
    this.wake();
    return true;
  }

  miss(unheard: Unheard): void {
    this.dropped += this.waiting.get(unheard) ?? 0;
    this.waiting.delete(unheard);
  }

  leave(): void {
    for (const unheard of this.waiting.keys()) this.release(unheard);
  }

  private async take(): Promise<Heard> {
    const { dropped } = this;
    this.dropped = 0;
    const [unheard] = this.waiting.keys();
    if (unheard === undefined) return { events: [], dropped };
    this.release(unheard);
    return { events: await inTurns(this.budget.turns, selected(unheard.batch, this.filter)), dropped };
  }

  private release(unheard: Unheard): void {
    this.waiting.delete(unheard);
    unheard.listeners.delete(this);
    if (unheard.listeners.size === 0) this.budget.unheard.remove(unheard);
  }
}

/** Those who listen to a stream at this node: tails that have caught up, and want what is not stored as well. */
export class Listeners {
  private readonly budget: Budget;
  private readonly listening = new Set<Listener>();
  private readonly line = new BatchLine();

  constructor(budget: Budget) {
    this.budget = budget;
  }

  /** Runs it with a listener that hears what the filter selects. */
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
   * Hands events to those who listen, without waiting for them; resolves with whether anybody wanted one. Batches keep
   * their order. Rejects with TOO_MANY_REQUESTS.
   */
  async hand(batch: NonDurableBatch): Promise<boolean> {
    if (this.listening.size === 0) return false;
    return await this.line.run(batch.body.body.byteLength, () => this.handNext(batchLike(batch)));
  }

  private async handNext(batch: StoredBatch): Promise<boolean> {
    const unheard: Unheard = { batch, listeners: new Set() };
    let isWanted = false;
    for (const listener of this.listening) if (await listener.hear(unheard)) isWanted = true;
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

/** As if it were stored, for what selects events of stored batches. */
function batchLike({ body: { body, count, checksum }, timestampMs }: NonDurableBatch): StoredBatch {
  const header = { ...NO_PRODUCER, flags: 0, actor: actorId(1), count, baseCounter: counter(1), timestampMs };
  return { header: { ...header, bodyLength: body.byteLength, bodyChecksum: checksum }, body, bytes: body };
}
