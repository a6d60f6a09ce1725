/** Takes each order through its steps: reserve, charge, time out and compensate. */
import { event, type Store } from './events.ts';
import { cancel, Order, pay, reserve, totalOf } from './orders.ts';
import { Bought, Product } from './products.ts';

/** A payment provider. A step can run again after a crash, so both calls must be idempotent. */
export interface Payments {
  /** If the charge is pending, the provider reports it later through {@link confirmPayment}. */
  charge(order: string, cents: number): Promise<{ status: 'paid' | 'pending' | 'declined'; charge: string }>;
  refund(charge: string): Promise<void>;
}

export function confirmPayment(store: Store, id: string, charge: string) {
  return store.aggregate(Order, { id }).change((order) => pay(order, charge));
}

/** The steps of one order run one at a time, and those of different orders run concurrently. */
export function orderProcess(store: Store) {
  return store.group('order-process', {
    glob: [
      '/orders/{id}/placed',
      '/orders/{id}/reserved',
      '/orders/{id}/deadline-set',
      '/orders/{id}/refund-requested',
    ],
  });
}

/** Each step appends its events and acknowledges its delivery atomically, so it takes effect once. */
export function runOrderProcess(store: Store, payments: Payments, signal: AbortSignal) {
  return orderProcess(store).run(
    async (delivery) => {
      const { template, params, data } = delivery.event;
      const order = store.aggregate(Order, params);
      switch (template) {
        case '/orders/{id}/placed': {
          const products = data.lines.map(({ sku }) => store.aggregate(Product, { sku }));
          const bought = data.lines.map(({ sku }) => store.aggregate(Bought, { buyer: data.customer, sku }));
          return store.change({ order, products, bought }, (now) => reserve(now.order, now.products, now.bought), {
            delivery,
          });
        }
        case '/orders/{id}/reserved': {
          const { status, charge } = await payments.charge(params.id, totalOf((await order.read()).lines));
          if (status === 'pending') return;
          return order.change((now) => (status === 'paid' ? pay(now, charge) : cancel(now, 'declined')), { delivery });
        }
        case '/orders/{id}/deadline-set':
          return order.change((now) => cancel(now, 'not paid in time'), { delivery });
        case '/orders/{id}/refund-requested':
          await payments.refund(data.charge);
          return delivery.respond([event('/orders/{id}/refunded', params)]);
      }
    },
    { signal },
  );
}
