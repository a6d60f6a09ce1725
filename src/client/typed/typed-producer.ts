import type { CallOptions } from '../connection/signals.js';
import type { AppendOptions } from '../produce/append-options.js';
import type { Producer } from '../produce/producer.js';
import type { Receipt } from '../produce/receipt.js';
import type { EventForm } from './event-form.js';

/** A {@link Producer} that checks events against their definitions. */
export class TypedProducer<In> implements AsyncDisposable {
  readonly name: string;
  private readonly producer: Producer;
  private readonly form: EventForm<unknown, In>;

  /** @internal Created by TypedClient. */
  constructor(producer: Producer, form: EventForm<unknown, In>) {
    this.name = producer.name;
    this.producer = producer;
    this.form = form;
  }

  /** See {@link Producer.lastSequence}. */
  get lastSequence(): number {
    return this.producer.lastSequence;
  }

  /** See {@link Producer.writable}. */
  get writable(): boolean {
    return this.producer.writable;
  }

  /** See {@link Producer.produce}. */
  produce(event: In, options?: CallOptions): Promise<Receipt> {
    return this.append([event], options);
  }

  /** See {@link Producer.append}. */
  async append(events: readonly In[], options?: AppendOptions): Promise<Receipt> {
    return await this.producer.append(this.form.encode(events), this.form.plainTerms?.(options));
  }

  /** See {@link Producer.respond}. */
  async respond(event: { readonly id: string }, events: readonly In[], options?: AppendOptions): Promise<Receipt> {
    return await this.producer.respond(event, this.form.encode(events), this.form.plainTerms?.(options));
  }

  /** See {@link Producer.drained}. */
  drained(options?: CallOptions): Promise<void> | undefined {
    return this.producer.drained(options);
  }

  /** See {@link Producer.close}. */
  close(): Promise<void> {
    return this.producer.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
