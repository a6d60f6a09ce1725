/** Products, their stock, and how much of each a customer has bought. */
import type { StateOf } from 'flotilla/client';
import { event, events, type Store } from './events.ts';

export const Product = events.aggregate('/products/{sku}', {
  initial: () => ({ isListed: false, cents: 0, limitPerCustomer: 0, available: 0 }),
  evolve: {
    '/products/{sku}/listed': (product, { data }) => ({ ...product, ...data, isListed: true }),
    '/products/{sku}/restocked': (product, { data }) => ({ ...product, available: product.available + data.quantity }),
    '/products/{sku}/reserved': (product, { data }) => ({ ...product, available: product.available - data.quantity }),
    '/products/{sku}/released': (product, { data }) => ({ ...product, available: product.available + data.quantity }),
  },
  // Every order adds an event, so the history gets long.
  snapshot: { name: 'product', version: 1 },
});
export type Product = StateOf<typeof Product>;

export const Bought = events.aggregate(
  { tags: ['buyer', 'sku'], params: [] },
  {
    initial: () => 0,
    evolve: {
      '/products/{sku}/reserved': (bought, { data }) => bought + data.quantity,
      '/products/{sku}/released': (bought, { data }) => bought - data.quantity,
    },
  },
);

export function list(store: Store, sku: string, cents: number, limitPerCustomer: number, quantity: number) {
  return store.append([
    event('/products/{sku}/listed', { sku }, { cents, limitPerCustomer }),
    event('/products/{sku}/restocked', { sku }, { quantity }),
  ]);
}
