/** The shop's event definitions. Amounts are in cents. */
import { type ClientOf, defineEvents, type InputOf } from 'flotilla/client';
import { z } from 'zod';

const quantity = z.int().positive();
const Line = z.object({ sku: z.string(), quantity, cents: z.int() });
const Reservation = z.object({ order: z.string(), buyer: z.string(), quantity });

/** Version 1 of a placed order had prices in euros. */
const PlacedV1 = z.object({
  customer: z.string(),
  lines: z.array(z.object({ sku: z.string(), quantity, price: z.number() })),
});

export const events = defineEvents({
  // The tag `customer` marks personal data, which can be erased. Other events hold only the customer's random id.
  '/customers/{customer}/registered': {
    data: z.object({ name: z.string().min(1), email: z.string().includes('@') }),
    tags: ({ params, data }) => ({ customer: params.customer, email: data.email }),
  },
  '/customers/{customer}/forgotten': {},

  '/carts/{customer}/item-added': {
    data: Line,
    tags: ({ params }) => ({ customer: params.customer }),
  },
  '/carts/{customer}/item-removed': {
    data: z.object({ sku: z.string() }),
    tags: ({ params }) => ({ customer: params.customer }),
  },
  '/carts/{customer}/checked-out': {
    data: z.object({ order: z.string() }),
    tags: ({ params }) => ({ customer: params.customer }),
  },

  '/products/{sku}/listed': { data: z.object({ cents: z.int(), limitPerCustomer: quantity }) },
  '/products/{sku}/restocked': { data: z.object({ quantity }) },
  '/products/{sku}/reserved': {
    data: Reservation,
    tags: ({ params, data }) => ({ sku: params.sku, buyer: data.buyer }),
  },
  '/products/{sku}/released': {
    data: Reservation,
    tags: ({ params, data }) => ({ sku: params.sku, buyer: data.buyer }),
  },

  '/orders/{id}/placed': {
    version: 2,
    data: z.object({ customer: z.string(), lines: z.array(Line) }),
    upcast: [
      (old) => {
        const { customer, lines } = PlacedV1.parse(old);
        return { customer, lines: lines.map(({ price, ...line }) => ({ ...line, cents: Math.round(price * 100) })) };
      },
    ],
  },
  '/orders/{id}/reserved': {},
  '/orders/{id}/deadline-set': {},
  '/orders/{id}/paid': { data: z.object({ charge: z.string() }) },
  '/orders/{id}/cancelled': { data: z.object({ reason: z.string() }) },
  '/orders/{id}/refund-requested': { data: z.object({ charge: z.string() }) },
  '/orders/{id}/refunded': {},
});

export const event: typeof events.event = events.event;

export type Line = z.infer<typeof Line>;
export type NewEvent = InputOf<typeof events>;
export type Store = ClientOf<typeof events>;

/** A command that the rules of the shop do not allow. */
export class Refusal extends Error {}
