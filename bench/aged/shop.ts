/** Defines the commands of the aged store. They depend only on the store's size. */
import { createHash } from 'node:crypto';

export const MAIL_GROUP = { name: 'mail', glob: '/orders/*/placed', parkReason: 'no address' };
export const REVENUE_PROJECTION = { name: 'revenue', glob: '/orders/*/paid' };
/** The same at every size, so that a read of all refunds has the same result. Every second one has no type. */
export const REFUNDS = 10;
const EVENTS_PER_ORDER = 3;

type Kind = 'placed' | 'paid' | 'shipped' | 'cancelled' | 'refunded';

export interface ShopCommand {
  readonly kind: Kind;
  readonly idempotencyKey: string;
  readonly event: {
    readonly namespace: string;
    readonly type?: string;
    readonly tags: string[];
    readonly metadata: Record<string, string>;
    readonly data: object;
  };
  /** Whether the consumer group parks the event instead of acknowledging it. */
  readonly isParked: boolean;
}

export const orderNamespace = (order: number): string => `/orders/${uuidOf(`order ${order}`)}`;

/** An order has three events, up to 1,000 commands apart. A customer has two orders, half of the history apart. */
export class Shop {
  readonly commands: number;
  readonly orders: number;
  private readonly customers: number;
  private readonly ordersPerRefund: number;

  constructor(commands: number) {
    this.commands = commands;
    this.orders = Math.ceil(commands / EVENTS_PER_ORDER);
    this.customers = Math.ceil(this.orders / 2);
    this.ordersPerRefund = Math.max(1, Math.floor(this.orders / REFUNDS));
  }

  /** `at` counts from 0. */
  command(at: number): ShopCommand {
    const interleaved = Math.min(1000, this.ordersPerRefund);
    const firstOrder = interleaved * Math.floor(at / (EVENTS_PER_ORDER * interleaved));
    const width = Math.min(interleaved, this.orders - firstOrder);
    const offset = at - EVENTS_PER_ORDER * firstOrder;
    const order = firstOrder + (offset % width);
    const kind = (['placed', 'paid'] as const)[Math.floor(offset / width)] ?? this.outcomeOf(order);
    const hasType = kind === 'refunded' ? (order / this.ordersPerRefund) % 2 === 0 : order % 10 !== 3;
    const customer = order % this.customers;
    const request = uuidOf(`request ${at}`);
    const event = {
      namespace: `${orderNamespace(order)}/${kind}`,
      tags: [`customer:${customer}`, `tenant:${customer % 200}`],
      metadata: { user: `user-${customer}`, request },
      data: {
        customer,
        total: (at * 31) % 50_000,
        currency: 'EUR',
        items: [{ sku: `sku-${order % 5000}`, quantity: 1 + (at % 3) }],
        at: new Date(1.7e12 + at * 997).toISOString(),
      },
      ...(hasType && { type: `orders.${kind}` }),
    };
    return { kind, idempotencyKey: request, event, isParked: kind === 'placed' && lacksAddress(order) };
  }

  /** The tags of the customers that the store has erased: one per 20,000 commands, spread over the history. */
  get erasedTags(): string[] {
    const tags = this.ordinaryTags().slice(1);
    const step = Math.ceil(tags.length / Math.ceil(this.commands / 20_000));
    return tags.filter((_, at) => at % step === 0);
  }

  /** The tag of an early customer who still has six events. */
  get sampleTag(): string {
    return this.ordinaryTags(1)[0] ?? 'customer:0';
  }

  /** Another such customer. The one in between is erased. */
  get secondSampleTag(): string {
    return this.ordinaryTags(3)[2] ?? 'customer:0';
  }

  private ordinaryTags(limit = this.customers): string[] {
    const isOrdinary = (order: number): boolean => this.outcomeOf(order) === 'shipped' && !lacksAddress(order);
    const tags: string[] = [];
    for (let customer = 0; customer < this.customers && tags.length < limit; customer++)
      if (isOrdinary(customer) && isOrdinary(customer + this.customers)) tags.push(`customer:${customer}`);
    return tags;
  }

  private outcomeOf(order: number): Kind {
    if (order % this.ordersPerRefund === 0 && order < REFUNDS * this.ordersPerRefund) return 'refunded';
    return order % 100 === 1 ? 'cancelled' : 'shipped';
  }
}

const lacksAddress = (order: number): boolean => order % 1000 === 2;

function uuidOf(seed: string): string {
  const digits = createHash('md5').update(seed).digest('hex');
  return digits.replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}
