import { toFlotillaError } from '../../base/index.js';
import type { EventForm } from '../typed/event-form.js';
import { type Delivered, Delivery } from './delivery.js';
import type { Membership } from './membership.js';

export interface HandlingOptions<Out, In> {
  readonly form: EventForm<Out, In>;
  readonly handler: (delivery: Delivery<Out, In>) => unknown;
  readonly onFailure: (error: unknown, delivery: Delivery<Out, In>) => void;
  /** No further events are asked for once it is aborted. */
  readonly signal: AbortSignal;
}

/** The events of a member, from the call of its handler until their answers are confirmed. */
export class Handling<Out, In> {
  /** What `onFailure` has thrown: the member ends with it. */
  thrown: { readonly error: unknown } | undefined;
  private readonly options: HandlingOptions<Out, In>;
  private busy = 0;
  private readonly waiting: (() => void)[] = [];
  /** The last acknowledgements that travel together. They share one wait, which costs more than all else here. */
  private acknowledging: { readonly confirmed: Promise<void>; readonly deliveries: Delivery<Out, In>[] } | undefined;

  constructor(options: HandlingOptions<Out, In>) {
    this.options = options;
  }

  /** Never rejects. */
  async handle(delivered: Delivered, membership: Membership): Promise<void> {
    const { form, handler, signal } = this.options;
    const delivery = new Delivery(membership, delivered, form);
    this.busy++;
    try {
      await handler(delivery);
    } catch (error) {
      await this.fail(delivery, error, membership);
      if (!signal.aborted) membership.welcome();
      return this.done(1);
    }
    if (!signal.aborted) membership.welcome();
    if (delivery.isSettled) return this.done(1);
    delivery.isSettled = true;
    const confirmed = membership.acknowledge(delivered.id);
    if (this.acknowledging?.confirmed === confirmed) {
      this.acknowledging.deliveries.push(delivery);
      return;
    }
    this.acknowledging = { confirmed, deliveries: [delivery] };
    await this.confirm(this.acknowledging, membership);
  }

  /** Resolves when no event is with the handler, and every answer is confirmed or has failed. */
  async idle(): Promise<void> {
    while (this.busy > 0) await new Promise<void>((resolve) => this.waiting.push(resolve));
  }

  private async confirm(together: NonNullable<typeof this.acknowledging>, membership: Membership): Promise<void> {
    const { confirmed, deliveries } = together;
    try {
      await confirmed;
    } catch (error) {
      for (const delivery of deliveries) delivery.isSettled = toFlotillaError(error).uncertain;
      await Promise.all(deliveries.map((delivery) => this.fail(delivery, error, membership)));
    }
    if (this.acknowledging === together) this.acknowledging = undefined;
    this.done(deliveries.length);
  }

  private async fail(delivery: Delivery<Out, In>, error: unknown, membership: Membership): Promise<void> {
    try {
      this.options.onFailure(error, delivery);
    } catch (thrown) {
      this.thrown = { error: thrown };
    }
    // Where the event is not with this member any more, it comes again anyway.
    if (!delivery.isSettled) await delivery.retry().catch(() => undefined);
    if (this.thrown !== undefined) membership.leave();
  }

  private done(count: number): void {
    this.busy -= count;
    if (this.busy === 0) for (const resolve of this.waiting.splice(0)) resolve();
  }
}
