import { toFlotillaError } from '../../base/index.js';
import { type CallOptions, requireUnstopped, signalOf, unlessStopped } from '../connection/signals.js';
import type { AppendOptions } from '../produce/append-options.js';
import type { EventInput } from '../produce/event-input.js';
import type { Receipt } from '../produce/receipt.js';
import type { Event } from '../read/event.js';
import type { EventForm } from '../typed/event-form.js';

/** What becomes of an event that a member could not deal with. */
export interface RetryOptions extends CallOptions {
  /** It comes again after so long, to any member. Default: as the group's back-off says. */
  readonly afterMs?: number | undefined;
}

/** An event as it came to this member. */
export interface Delivered {
  /** Names this attempt. */
  readonly id: number;
  readonly attempt: number;
  readonly event: Event;
}

/** How the answers for events get to the group. */
export interface Answers {
  acknowledge(id: number): Promise<void>;
  refuse(id: number, next: RetryOptions | { readonly parkedFor: string }): Promise<void>;
  extend(id: number): Promise<void>;
  respond(to: Delivered, events: readonly EventInput[], options?: AppendOptions): Promise<Receipt>;
}

/**
 * An event that a group has given to this member, until that answers for it. Each answer resolves when it is committed;
 * it rejects with DELIVERY_EXPIRED where the event is not with this member any more.
 */
export class Delivery<Out = Event, In = EventInput> {
  /** 1 for the first. */
  readonly attempt: number;
  /** An answer was given, and not refused. */
  isSettled = false;
  private readonly answers: Answers;
  private readonly id: number;
  private readonly source: Event;
  private readonly form: EventForm<Out, In>;
  private decoded: Out | undefined;

  /** @internal */
  constructor(answers: Answers, { id, attempt, event }: Delivered, form: EventForm<Out, In>) {
    this.answers = answers;
    this.id = id;
    this.attempt = attempt;
    this.source = event;
    this.form = form;
  }

  /** In a group of a typed client it throws UNEXPECTED_EVENT where the event isn't what was defined. */
  get event(): Out {
    this.decoded ??= this.form.decode(this.source);
    return this.decoded;
  }

  /** It is done: it never comes again. */
  acknowledge(options?: CallOptions): Promise<void> {
    return this.settle(() => this.answers.acknowledge(this.id), options);
  }

  /** It could not be dealt with now. */
  retry(options: RetryOptions = {}): Promise<void> {
    return this.settle(() => this.answers.refuse(this.id, options), options);
  }

  /** It can't be dealt with at all: a copy of it is kept below `/$parked/GROUP`, with the reason. */
  park(reason: string, options?: CallOptions): Promise<void> {
    return this.settle(() => this.answers.refuse(this.id, { parkedFor: reason }), options);
  }

  /** It takes longer: the member holds it for another time-out. */
  async extend(options: CallOptions = {}): Promise<void> {
    const signal = signalOf(options);
    requireUnstopped(signal);
    await unlessStopped(this.answers.extend(this.id), signal, 'OUTCOME_UNKNOWN');
  }

  /**
   * Acknowledges it and appends what came of it in one step: both, or neither. So an event is answered once, however
   * often it was delivered. The events name it as their parent, unless they have another.
   */
  async respond(events: readonly In[], options?: AppendOptions): Promise<Receipt> {
    const { id, attempt, source: event } = this;
    const inputs = this.form.encode(events);
    return await this.settle(() => this.answers.respond({ id, attempt, event }, inputs, options), options);
  }

  private async settle<Result>(answer: () => Promise<Result>, options?: CallOptions): Promise<Result> {
    const signal = options === undefined ? undefined : signalOf(options);
    requireUnstopped(signal);
    this.isSettled = true;
    try {
      return await unlessStopped(answer(), signal, 'OUTCOME_UNKNOWN');
    } catch (error) {
      // What was certainly refused has changed nothing: the event still waits for an answer.
      this.isSettled = toFlotillaError(error).uncertain;
      throw error;
    }
  }
}
