import { LIMITS } from '../../base/index.js';
import { type NewEvent, parseEventId } from '../../event/index.js';
import { checkOptions, checkText } from '../arguments.js';
import { checkMaxEventBytes } from '../compat/deprecated-options.js';
import type { ClientContext } from '../connection/attempts.js';
import { type CallOptions, signalOf, unlessStopped } from '../connection/signals.js';
import type { Event } from '../read/event.js';
import { type AppendOptions, conditionsOf } from './append-options.js';
import { BatchSender } from './batch-sender.js';
import { checkCallSize, type EventInput, toNewEvent, toNewEvents } from './event-input.js';
import { IndependentNumbering } from './independent-numbering.js';
import { OrderedNumbering } from './numbering.js';
import type { ProducerIdentity } from './producer-identity.js';
import type { Receipt } from './receipt.js';

/**
 * Appends events that are in the stream once, however often they had to be sent: over lost connections and changes of
 * the leader, and restarts of all nodes. The stream remembers a producer and its last batches for a week after the last
 * of them (docs/guides/producing.md).
 *
 * Many calls may wait at once. They are sent in their order, several batches at a time.
 */
export class Producer implements AsyncDisposable {
  /** Empty: it has none, and is known to the stream by its first batch. */
  readonly name: string;
  private readonly sender: BatchSender;
  /** Takes what has conditions, where the others need not keep their order with it. */
  private conditional: BatchSender | undefined;
  private readonly context: ClientContext;
  private readonly onClosed: () => void;

  /** @internal Made by FlotillaClient. */
  constructor(context: ClientContext, identity: ProducerIdentity, onClosed: () => void) {
    this.name = identity.name;
    this.context = context;
    this.onClosed = onClosed;
    const callsPerBatch = identity.isOpened ? 1 : LIMITS.eventsPerBatch;
    this.sender = new BatchSender(context, callsPerBatch, (pending) => new OrderedNumbering(identity, pending));
  }

  /**
   * The number of a named producer's last batch that is known to be in the stream: 1, 2, 3 …; 0 before the first. Each
   * of its calls is one batch.
   */
  get lastSequence(): number {
    return this.sender.numbering.lastSettled;
  }

  /**
   * Appends one event. Resolves when it is fsynced on a majority.
   *
   * Calls that are made in one turn of the event loop, and those that wait while batches are under way, travel
   * together, unless the producer has a name. A loop that does not await each call awaits {@link drained} instead, or
   * runs into TOO_MANY_REQUESTS when too much waits.
   *
   * Rejects with INVALID_ARGUMENT or MESSAGE_TOO_LARGE; with UNREACHABLE, NO_LEADER or another retryable code where the
   * event was certainly not appended in time; with OUTCOME_UNKNOWN where no node has said in time whether it was.
   *
   * After an unknown outcome the calls behind it on a named producer are not sent (NOT_READY), and its number is still
   * to be settled: append the same events again. Other events take the number where the first are not there; else they
   * are refused (SEQUENCE_REUSED), and the next call has the next number. A named producer also rejects with
   * PRODUCER_FENCED where another has opened its name since, and with PRODUCER_EXPIRED where the stream does not
   * remember it any more.
   */
  produce(event: EventInput, options?: CallOptions): Promise<Receipt> {
    return this.submit(() => [toNewEvent(event, 'event')], options);
  }

  /**
   * Appends events as one batch: all of them, next to each other, or none. Otherwise like {@link produce}.
   *
   * With conditions only where they hold at the place where the events would stand; else it rejects with
   * CONDITION_FAILED. Unless the producer has a name, such calls keep no order with others.
   */
  append(events: readonly EventInput[], options?: AppendOptions): Promise<Receipt> {
    return this.submit(() => toNewEvents(events), options);
  }

  /**
   * Appends what came of an event that was read: like {@link append}, with that event as their parent, unless they have
   * another. One that a group has delivered is answered by `Delivery.respond`, which acknowledges it in the same step.
   */
  respond(event: Pick<Event, 'id'>, events: readonly EventInput[], options?: AppendOptions): Promise<Receipt> {
    return this.submit(() => {
      checkOptions(event, {}, 'event');
      checkText(event.id, 'event.id');
      return toNewEvents(events, parseEventId(event.id, 'event.id'));
    }, options);
  }

  /** Whether as much waits for receipts as should. */
  get writable(): boolean {
    return this.senders.every(({ pending }) => pending.writable);
  }

  /** Undefined where {@link writable}; else a promise of that. */
  drained(options: CallOptions = {}): Promise<void> | undefined {
    const signal = signalOf(options);
    const drained = this.senders.find(({ pending }) => !pending.writable)?.pending.drained();
    return drained === undefined ? undefined : unlessStopped(drained, signal, 'CANCELLED');
  }

  /** Takes nothing more in, waits until every call has its answer, and disconnects. The stream still remembers it. */
  async close(): Promise<void> {
    await Promise.all(this.senders.map((sender) => sender.close()));
    this.onClosed();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** What is wrong with the events is a rejection, like every other failure of the call. */
  private submit(makeEvents: () => readonly NewEvent[], options?: AppendOptions): Promise<Receipt> {
    try {
      const events = makeEvents();
      checkMaxEventBytes(events, this.context.deprecated?.maxEventBytes);
      const conditions = options === undefined ? [] : conditionsOf(options);
      const signal = options === undefined ? undefined : signalOf(options);
      const sender = conditions.length === 0 || this.sender.numbering.isNamed ? this.sender : this.conditionalSender();
      return sender.submit(events, checkCallSize(events), conditions, signal);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  private get senders(): BatchSender[] {
    return this.conditional === undefined ? [this.sender] : [this.sender, this.conditional];
  }

  private conditionalSender(): BatchSender {
    this.conditional ??= new BatchSender(this.context, LIMITS.eventsPerBatch, () => new IndependentNumbering());
    return this.conditional;
  }
}
