/** One cart per customer. Checking out empties it and places an order. */
import { randomUUID } from 'node:crypto';
import type { ChangeOptions, CommandOptions } from 'flotilla/client';
import { IsRegistered } from './customers.ts';
import { event, events, type Line, Refusal, type Store } from './events.ts';
import { Product } from './products.ts';

/** An order has a tag for each line, and its reservation loads two aggregates for each. */
const LINES_MAX = 50;

export interface Cart {
  readonly lines: readonly Line[];
  readonly lastOrder?: string;
}

const without = (cart: Cart, sku: string) => cart.lines.filter((line) => line.sku !== sku);

export const Cart = events.aggregate('/carts/{customer}', {
  initial: (): Cart => ({ lines: [] }),
  evolve: {
    '/carts/{customer}/item-added': (cart, { data }) => {
      const earlier = cart.lines.find(({ sku }) => sku === data.sku)?.quantity ?? 0;
      return { ...cart, lines: [...without(cart, data.sku), { ...data, quantity: earlier + data.quantity }] };
    },
    '/carts/{customer}/item-removed': (cart, { data }) => ({ ...cart, lines: without(cart, data.sku) }),
    '/carts/{customer}/checked-out': (_, { data }) => ({ lines: [], lastOrder: data.order }),
  },
});

export async function addItem(store: Store, customer: string, sku: string, quantity: number, options?: CommandOptions) {
  // The product is read outside the command, so that a change of its stock does not cause a retry.
  const { isListed, cents } = await store.aggregate(Product, { sku }).read();
  return await store.change(
    { cart: store.aggregate(Cart, { customer }), isRegistered: store.aggregate(IsRegistered, { customer }) },
    ({ cart, isRegistered }) => {
      if (!isRegistered) throw new Refusal('there is no such customer');
      if (!isListed) throw new Refusal('there is no such product');
      if (without(cart, sku).length >= LINES_MAX) throw new Refusal('the cart is full');
      return [event('/carts/{customer}/item-added', { customer }, { sku, quantity, cents })];
    },
    options,
  );
}

export function removeItem(store: Store, customer: string, sku: string) {
  return store
    .aggregate(Cart, { customer })
    .change(({ lines }) =>
      lines.some((line) => line.sku === sku) ? [event('/carts/{customer}/item-removed', { customer }, { sku })] : [],
    );
}

/** The new order is `receipt.state.lastOrder`, even if the call is repeated with its idempotency key. */
export function checkOut(store: Store, customer: string, options?: ChangeOptions) {
  const id = randomUUID();
  return store.aggregate(Cart, { customer }).change(({ lines }) => {
    if (lines.length === 0) throw new Refusal('the cart is empty');
    return [
      event('/carts/{customer}/checked-out', { customer }, { order: id }),
      event('/orders/{id}/placed', { id }, { customer, lines: [...lines] }),
    ];
  }, options);
}
