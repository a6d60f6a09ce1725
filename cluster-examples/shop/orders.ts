/** The rules of an order. Each decision is a pure function from states to events. */
import { event, events, type Line, type NewEvent } from './events.ts';
import type { Product } from './products.ts';

export const PAYMENT_DEADLINE_MS = 15 * 60_000;

export interface Order {
  readonly id: string;
  readonly status: 'none' | 'placed' | 'reserved' | 'paid' | 'cancelled' | 'refunding' | 'refunded';
  readonly customer: string;
  readonly lines: readonly Line[];
}

export const Order = events.aggregate('/orders/{id}', {
  initial: (): Order => ({ id: '', status: 'none', customer: '', lines: [] }),
  evolve: {
    '/orders/{id}/placed': (_, { params, data }) => ({ ...params, ...data, status: 'placed' }),
    '/orders/{id}/reserved': (order) => ({ ...order, status: 'reserved' }),
    // An aggregate sees a scheduled event immediately. Only the order process waits until it is due.
    '/orders/{id}/deadline-set': (order) => order,
    '/orders/{id}/paid': (order) => ({ ...order, status: 'paid' }),
    '/orders/{id}/cancelled': (order) => ({ ...order, status: 'cancelled' }),
    '/orders/{id}/refund-requested': (order) => ({ ...order, status: 'refunding' }),
    '/orders/{id}/refunded': (order) => ({ ...order, status: 'refunded' }),
  },
  // A newer deployment may add events, as long as they do not affect these rules.
  unknownEvents: 'ignore',
});

export function totalOf(lines: readonly Line[]): number {
  return lines.reduce((sum, { quantity, cents }) => sum + quantity * cents, 0);
}

/** `products` and `bought` have one entry for each line of the order. */
export function reserve(order: Order, products: Product[], bought: number[]): NewEvent[] {
  const { id, customer: buyer, lines } = order;
  if (order.status !== 'placed') return [];
  for (const [at, { sku, quantity }] of lines.entries()) {
    const product = products[at];
    if (product === undefined || product.available < quantity) return cancel(order, `${sku} is out of stock`);
    if ((bought[at] ?? 0) + quantity > product.limitPerCustomer) return cancel(order, `${sku} is over the limit`);
  }
  return [
    ...lines.map(({ sku, quantity }) => event('/products/{sku}/reserved', { sku }, { order: id, buyer, quantity })),
    event('/orders/{id}/reserved', { id }),
    event('/orders/{id}/deadline-set', { id }, undefined, { delayMs: PAYMENT_DEADLINE_MS }),
  ];
}

/** A payment that arrives after a cancellation is refunded. */
export function pay({ id, status }: Order, charge: string): NewEvent[] {
  if (status === 'reserved') return [event('/orders/{id}/paid', { id }, { charge })];
  if (status === 'cancelled') return [event('/orders/{id}/refund-requested', { id }, { charge })];
  return [];
}

/** Releases the reserved stock. An order that has been paid stays as it is. */
export function cancel({ id, status, customer: buyer, lines }: Order, reason: string): NewEvent[] {
  if (status !== 'placed' && status !== 'reserved') return [];
  const held = status === 'reserved' ? lines : [];
  return [
    event('/orders/{id}/cancelled', { id }, { reason }),
    ...held.map(({ sku, quantity }) => event('/products/{sku}/released', { sku }, { order: id, buyer, quantity })),
  ];
}
