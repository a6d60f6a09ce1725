/** Starts one instance of the shop. Any number of them can share a cluster and a database. */
import type { FlotillaClient } from 'flotilla/client';
import { addItem, Cart, checkOut, removeItem } from './carts.ts';
import { forget, register } from './customers.ts';
import { events } from './events.ts';
import { confirmPayment, orderProcess, type Payments, runOrderProcess } from './order-process.ts';
import { type Database, overviewOf, runOverview } from './overview.ts';
import { list } from './products.ts';

export type Shop = Awaited<ReturnType<typeof startShop>>;

/** A step of each deployment. An instance does not run it, because one invalid event would then prevent a restart. */
export async function migrateShop(client: FlotillaClient) {
  await client.typed(events).migrate();
}

export async function startShop(client: FlotillaClient, database: Database, payments: Payments) {
  const store = client.typed(events);
  // The stored filters must include this version's events before it appends any.
  await Promise.all([orderProcess(store).create(), store.projection('overview').create()]);
  const stopping = new AbortController();
  const running = Promise.all([
    runOrderProcess(store, payments, stopping.signal),
    runOverview(store, database, stopping.signal),
  ]);
  return {
    list: list.bind(null, store),
    register: register.bind(null, store),
    forget: forget.bind(null, store),
    cartOf: (customer: string) => store.aggregate(Cart, { customer }).load(),
    addItem: addItem.bind(null, store),
    removeItem: removeItem.bind(null, store),
    checkOut: checkOut.bind(null, store),
    confirmPayment: confirmPayment.bind(null, store),
    overviewOf: overviewOf.bind(null, store, database),
    async stop() {
      stopping.abort();
      await running;
    },
  };
}
