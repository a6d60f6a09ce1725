import { LIMITS } from '../../base/index.ts';
import { type NewEvent, parseEventId } from '../../event/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { abortable, type CallOptions, signalOf } from '../connection/signals.ts';
import { checkOptions, checkText } from '../options/arguments.ts';
import type { Metadata } from '../options/metadata.ts';
import type { Event } from '../read/event.ts';
import { registeredTelemetry } from '../tracing/telemetry.ts';
import { type AppendOptions, type AppendTerms, NO_TERMS, termsOf } from './append-options.ts';
import { BatchSender } from './batch-sender.ts';
import { ignoringDefaults, withDefaults } from './default-metadata.ts';
import { checkCallSize, type EventInput, toNewEvent, toNewEvents } from './event-input.ts';
import { IndependentSequencer } from './independent-sequencer.ts';
import type { ProducerIdentity } from './producer-identity.ts';
import type { Receipt } from './receipt.ts';
import { appendResponse } from './responses.ts';
import { traceSend } from './send-span.ts';
import { OrderedSequencer } from './sequencer.ts';
import { UnresolvedSends } from './unresolved-sends.ts';

/**
 * An idempotent producer: retries create no duplicates, even across lost connections, leader changes and cluster
 * restarts. The stream tracks a producer's recent batches for a week after its last one (docs/guides/producing.md).
 *
 * Concurrent calls are pipelined and sent in call order.
 */
export class Producer implements AsyncDisposable {
  /** Empty for an unnamed producer, which its first batch registers. */
  readonly name: string;
  private readonly sender: BatchSender;
  /** Sends an unnamed producer's appends with conditions or a key, which are not ordered relative to other calls. */
  private conditional: BatchSender | undefined;
  /** `unused`: `conditional` has connected for a command, but has had no append yet. */
  private earlyLink: 'none' | 'unused' | 'settled' = 'none';
  private readonly defaults: Metadata | undefined;
  private readonly context: ClientContext;
  private readonly onClosed: () => void;
  private readonly unresolved: UnresolvedSends | undefined;

  /** @internal Created by FlotillaClient. */
  constructor(context: ClientContext, identity: ProducerIdentity, onClosed: () => void, defaults?: Metadata) {
    this.defaults = defaults;
    this.name = identity.name;
    this.context = context;
    this.onClosed = onClosed;
    this.unresolved = identity.isOpened ? new UnresolvedSends() : undefined;
    const callsPerBatch = identity.isOpened ? 1 : LIMITS.eventsPerBatch;
    this.sender = new BatchSender(context, callsPerBatch, (pending) => new OrderedSequencer(identity, pending));
  }

  /** The sequence number of a named producer's last confirmed batch, or 0 before the first. Each call is one batch. */
  get lastSequence(): number {
    return this.sender.sequencer.lastSettled;
  }

  /**
   * Appends one event and resolves once a majority has fsynced it. An unnamed producer batches calls made in the same
   * event loop turn or while other batches are in flight. If you do not await each call, await {@link drained} to avoid
   * TOO_MANY_REQUESTS.
   *
   * Bad input rejects with INVALID_ARGUMENT or MESSAGE_TOO_LARGE. A retryable code, such as UNREACHABLE or NO_LEADER,
   * means that the event was not appended. OUTCOME_UNKNOWN means that no node confirmed the result in time.
   *
   * After an unknown outcome, a named producer rejects its queued calls with NOT_READY. Append the same events again to
   * resolve it. Different events take the sequence number if it is unused; otherwise they fail with SEQUENCE_REUSED,
   * and the next call uses the next number. A named producer also rejects with PRODUCER_FENCED if its name was
   * reopened, and with PRODUCER_EXPIRED if the stream no longer tracks it.
   *
   * @example
   * const { id } = await producer.produce({ namespace: '/orders/7', data: { total: 42 } });
   */
  produce(event: EventInput, options?: AppendOptions): Promise<Receipt> {
    return this.submit(() => [toNewEvent(event, 'event')], options);
  }

  /**
   * Like {@link produce}, but appends the events as one atomic, contiguous batch.
   *
   * Conditions are checked at the batch's position in the log; a violation rejects with CONDITION_FAILED. On an unnamed
   * producer, appends with conditions or an idempotency key are not ordered relative to other calls.
   *
   * @example
   * await producer.append([{ namespace: '/users/ann' }], { expectNone: '/users/ann' });
   */
  append(events: readonly EventInput[], options?: AppendOptions): Promise<Receipt> {
    return this.submit(() => toNewEvents(events), options);
  }

  /**
   * Like {@link append}, but the events' parent defaults to `event`. In a consumer group, use `Delivery.respond`, which
   * also acknowledges the event atomically.
   *
   * @example
   * await producer.respond(event, [{ namespace: '/invoices/7' }]);
   */
  respond(event: Pick<Event, 'id'>, events: readonly EventInput[], options?: AppendOptions): Promise<Receipt> {
    return this.submitResponse(event, events, options);
  }

  /** @internal */
  async submitResponse(
    event: Pick<Event, 'id'>,
    inputs: readonly EventInput[],
    options?: AppendOptions,
    defaults = this.defaults,
  ): Promise<Receipt> {
    checkOptions(event, {}, 'event');
    checkText(event.id, 'event.id');
    const response = {
      parentId: parseEventId(event.id, 'event.id'),
      inputs,
      terms: termsOf(options, this.context.stream),
      defaults,
    };
    return await appendResponse(response, (events, terms) => this.appendChecked(events, terms, options?.signal));
  }

  /** False when too many appends are pending. Await {@link drained} before producing more. */
  get writable(): boolean {
    return this.senders.every(({ pending }) => pending.writable);
  }

  /** Returns a promise that resolves once {@link writable} is true, or undefined if it already is. */
  drained(options: CallOptions = {}): Promise<void> | undefined {
    const signal = signalOf(options);
    const drained = this.senders.find(({ pending }) => !pending.writable)?.pending.drained();
    return drained === undefined ? undefined : abortable(drained, signal, 'CANCELLED');
  }

  /** Stops accepting calls, waits for pending ones and disconnects. The stream keeps the producer's state. */
  async close(): Promise<void> {
    await Promise.all(this.senders.map((sender) => sender.close()));
    this.onClosed();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /**
   * @internal Connects while the first command loads its aggregates. Call the result when that command ends, because a
   * client that has appended nothing must not keep the process alive.
   */
  expectCommand(): (() => void) | undefined {
    if (this.earlyLink !== 'none' || this.context.closing.aborted) return undefined;
    const sender = this.conditionalSender();
    this.earlyLink = 'unused';
    sender.connectEarly();
    return () => {
      if (this.earlyLink !== 'unused') return;
      this.earlyLink = 'settled';
      this.conditional = undefined;
      void sender.close();
    };
  }

  /** @internal Like {@link append}, for events and terms that have been validated. It may also throw. */
  appendChecked(events: readonly NewEvent[], terms: AppendTerms, signal: AbortSignal | undefined): Promise<Receipt> {
    const { stream } = this.context;
    if (registeredTelemetry() === undefined) return this.send(events, terms, signal);
    const sending = { stream, unresolved: this.unresolved, keepsEvents: terms.conditions.length > 0 };
    return traceSend(sending, events, (traced) => this.send(traced, terms, signal));
  }

  /** @internal Reports invalid input by rejecting the promise, like any other failure, instead of throwing. */
  submit(makeEvents: () => readonly NewEvent[], options?: AppendOptions, defaults = this.defaults): Promise<Receipt> {
    try {
      const events = makeEvents();
      const terms = termsOf(options, this.context.stream);
      return this.appendChecked(
        withDefaults(events, defaults),
        ignoringDefaults(terms, events, defaults),
        options?.signal,
      );
    } catch (error) {
      return Promise.reject(error);
    }
  }

  private send(events: readonly NewEvent[], terms: AppendTerms, signal: AbortSignal | undefined): Promise<Receipt> {
    const { isNamed } = this.sender.sequencer;
    const bytes = checkCallSize(events);
    const sender = terms === NO_TERMS || isNamed ? this.sender : this.conditionalSender();
    return sender.submit(events, bytes, terms, signal);
  }

  private get senders(): BatchSender[] {
    return this.conditional === undefined ? [this.sender] : [this.sender, this.conditional];
  }

  private conditionalSender(): BatchSender {
    this.earlyLink = 'settled';
    this.conditional ??= new BatchSender(this.context, 1, () => new IndependentSequencer());
    return this.conditional;
  }
}
