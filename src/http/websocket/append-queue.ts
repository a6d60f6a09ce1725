import { Wakeup } from '../../async/index.ts';
import { type Caller, LIMITS } from '../../base/index.ts';
import type { NewBatch, ProducerStream, Receipt, Service } from '../../service/index.ts';

export interface QueuedAppend {
  readonly batch: NewBatch;
  /** The length of its message. */
  readonly length: number;
  /** Sends the reply. It is called in the order of the messages, may apply backpressure, and never rejects. */
  reply(outcome: PromiseSettledResult<Receipt>): Promise<unknown>;
}

/** Stands for the memory of a message's objects, so that tiny messages are limited too. */
const OVERHEAD_LENGTH = 256;

/**
 * Appends the batches of one socket in order. Those that arrive while others are in flight are submitted together, so
 * that they share a log entry and an fsync.
 */
export class AppendQueue {
  private readonly events: Service['events'];
  private waiting: QueuedAppend[] = [];
  private waitingLength = 0;
  private readonly taken = new Wakeup();
  /** Resolves when every batch has its reply. Undefined if none lacks it. */
  drained: Promise<void> | undefined;

  constructor(events: Service['events']) {
    this.events = events;
  }

  /** Returns a promise if no further message may be read until then. */
  add(caller: Caller, append: QueuedAppend): Promise<void> | undefined {
    this.waiting.push(append);
    this.waitingLength += append.length + OVERHEAD_LENGTH;
    this.drained ??= this.drain(caller);
    return this.waitingLength < LIMITS.socketMessageBytes ? undefined : this.taken.wait();
  }

  private async drain(caller: Caller): Promise<void> {
    while (this.waiting.length > 0) {
      const appends = this.waiting;
      this.waiting = [];
      this.waitingLength = 0;
      this.taken.wake();
      const batches = appends.map(({ batch }) => batch);
      const outcomes = await this.append(caller, batches);
      for (const [at, outcome] of outcomes.entries()) await appends[at]?.reply(outcome);
    }
    this.drained = undefined;
  }

  /** Several batches need a producer's call, which keeps their order if it relays them or the leader changes. */
  private async append(caller: Caller, batches: readonly NewBatch[]): Promise<PromiseSettledResult<Receipt>[]> {
    if (batches.length === 1) return await Promise.allSettled(batches.map((each) => this.events.append(caller, each)));
    const outcomes = new Map<number, PromiseSettledResult<Receipt>>();
    let hasEnded = false;
    const call: ProducerStream = {
      async receive(onBatch) {
        for (const [at, batch] of batches.entries()) {
          const taking = hasEnded ? undefined : onBatch({ requestId: String(at + 1), batch });
          if (taking !== undefined) await taking;
        }
      },
      answer(answer) {
        if (answer.kind === 'leader') return undefined;
        const at = Number(answer.requestId) - 1;
        if (answer.kind === 'receipt') outcomes.set(at, { status: 'fulfilled', value: answer.receipt });
        else outcomes.set(at, { status: 'rejected', reason: answer.failure });
        return undefined;
      },
    };
    // A call that fails has answered every batch that it proposed.
    const reason: unknown = await this.events.produce(caller, call).catch((error: unknown) => error);
    hasEnded = true;
    return batches.map((_, at) => outcomes.get(at) ?? { status: 'rejected', reason });
  }
}
