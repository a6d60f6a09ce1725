/** The events of the history benchmark, and the calls that each store provides for them. */
import { createHash } from 'node:crypto';
import * as v from 'valibot';

export const KINDS = ['placed', 'paid', 'shipped', 'delivered', 'refunded', 'disputed'] as const;
export type Kind = (typeof KINDS)[number];
export const EVENTS_PER_ORDER = 4;
export const ORDERS_PER_REFUND = 100;
export const ORDERS_PER_DISPUTE = 10_000;
/** The number of orders that are placed between two events of one order. */
const ORDERS_BETWEEN = 1000;

export const ORDER_DATA = v.object({ amount: v.number(), currency: v.string(), user: v.string() });

export interface OrderEvent {
  readonly order: string;
  readonly version: number;
  readonly kind: Kind;
  readonly data: { readonly amount: number };
}

export interface OrderQuery {
  /** `any` selects all orders by their prefix. Without `kinds`, the read has no filter. */
  readonly kinds?: readonly Kind[] | 'any';
  readonly startAfter?: string;
  readonly limit?: number;
  readonly last?: number;
}

/** Reads and rebuilds return the sum of the amounts, which is the number of events. */
export interface OrderStore extends AsyncDisposable {
  readonly version: string;
  /** Returns the position of the last event. */
  append(events: readonly OrderEvent[]): Promise<string>;
  optimize?(): Promise<unknown>;
  read(query: OrderQuery): Promise<number>;
  /** Builds a new projection, which commits a checkpoint after each 1,000 events. */
  rebuild(kinds: readonly Kind[]): Promise<number>;
  /** The same, but validates each event with a schema. */
  rebuildTyped(): Promise<number>;
  cpuTimeUs(): number;
}

export const token = (): string => Math.random().toString(36).slice(2, 12);

export function* orderEvents(orders: number): Generator<OrderEvent, undefined> {
  for (let step = 0; step < orders + (EVENTS_PER_ORDER - 1) * ORDERS_BETWEEN; step++)
    for (let version = 0; version < EVENTS_PER_ORDER; version++) {
      const at = step - version * ORDERS_BETWEEN;
      if (at < 0 || at >= orders) continue;
      const reference = token();
      const user = token() + token();
      const note = token() + token();
      const data = { amount: 1, currency: 'EUR', channel: 'web', reference, user, note };
      const kind = (['placed', 'paid', 'shipped'] as const)[version] ?? outcomeOf(at);
      yield { order: createHash('md5').update(String(at)).digest('hex'), version, kind, data };
    }
}

function outcomeOf(order: number): Kind {
  if (order % ORDERS_PER_DISPUTE === 1) return 'disputed';
  return order % ORDERS_PER_REFUND === 0 ? 'refunded' : 'delivered';
}
