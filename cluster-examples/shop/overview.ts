/** A read model: each customer's name and orders. */
import type { CheckpointStore, EventOf } from 'flotilla/client';
import type { events, Store } from './events.ts';
import { totalOf } from './orders.ts';

interface Tables {
  checkpoint: string;
  names: Map<string, string>;
  orders: Map<string, { id: string; customer: string; cents: number; status: string }>;
}

/** Stands in for a database. cluster-examples/projection shows the same three methods on PostgreSQL. */
export class Database implements CheckpointStore<Tables> {
  tables: Tables = { checkpoint: '', names: new Map(), orders: new Map() };
  private queue: Promise<unknown> = Promise.resolve();

  load() {
    return this.tables.checkpoint;
  }

  transaction(work: (tables: Tables) => Promise<void>) {
    const done = this.queue.then(async () => {
      const draft = structuredClone(this.tables);
      await work(draft);
      this.tables = draft;
    });
    this.queue = done.catch(() => undefined);
    return done;
  }

  compareAndSet(tables: Tables, expected: string, next: string) {
    if (tables.checkpoint !== expected) return false;
    tables.checkpoint = next;
    return true;
  }
}

function apply({ names, orders }: Tables, { template, params, data }: EventOf<typeof events>) {
  const setStatus = (id: string, status: string) => Object.assign(orders.get(id) ?? {}, { status });
  switch (template) {
    case '/customers/{customer}/registered':
      return names.set(params.customer, data.name);
    case '/customers/{customer}/forgotten':
      return names.delete(params.customer);
    case '/orders/{id}/placed':
      return orders.set(params.id, {
        ...params,
        customer: data.customer,
        cents: totalOf(data.lines),
        status: 'placed',
      });
    case '/orders/{id}/reserved':
      return setStatus(params.id, 'awaiting payment');
    case '/orders/{id}/paid':
      return setStatus(params.id, 'paid');
    case '/orders/{id}/cancelled':
      return setStatus(params.id, `cancelled: ${data.reason}`);
    case '/orders/{id}/refunded':
      return setStatus(params.id, 'refunded');
    default:
      return undefined;
  }
}

export function runOverview(store: Store, database: Database, signal: AbortSignal) {
  return store.projection('overview').run(
    (batch, { transaction }) => {
      for (const event of batch) apply(transaction, event);
    },
    {
      checkpoint: database,
      reset: ({ transaction }) => Object.assign(transaction, { names: new Map(), orders: new Map() }),
      // An invalid event pauses the read model until it is erased or skipped, instead of ending the instance.
      invalidEvents: 'retry',
      signal,
    },
  );
}

/** The result includes every event up to `after`, such as the last id of a receipt, or else all existing events. */
export async function overviewOf(store: Store, database: Database, customer: string, after?: string) {
  await store.projection('overview').waitFor(after);
  const { names, orders } = database.tables;
  return { name: names.get(customer), orders: [...orders.values()].filter((order) => order.customer === customer) };
}
