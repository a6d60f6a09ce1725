/** Builds edited versions of cluster-examples/shop, and runs them under load. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readFileSync, rmSync } from 'node:fs';
import { basename } from 'node:path';
import type { TestContext } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build, type Plugin } from 'esbuild';
import type { ChangeReceipt, FlotillaClient } from '../../../src/client/index.ts';
import { until } from '../../support/until.ts';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));

interface Shop {
  list(sku: string, cents: number, limit: number, quantity: number): Promise<unknown>;
  register(customer: string, name: string, email: string): Promise<unknown>;
  addItem(customer: string, sku: string, quantity: number): Promise<unknown>;
  checkOut(customer: string): Promise<ChangeReceipt<{ lastOrder: string }>>;
  overviewOf(customer: string, after?: string): Promise<{ orders: { id: string; cents: number; status: string }[] }>;
  stop(): Promise<void>;
}

interface Version {
  events: Parameters<FlotillaClient['typed']>[0];
  Database: new () => { tables: { names: Map<string, string>; orders: Map<string, { status: string }> } };
  migrateShop(client: FlotillaClient): Promise<void>;
  startShop(client: FlotillaClient, database: unknown, payments: unknown): Promise<Shop>;
}

export type Edit = readonly [file: string, before: string, after: string];

export const CUSTOMERS = ['ann', 'ben', 'cy', 'dee'];

/** Renames the lines of an order, and records where an item was added. */
export const CHANGED_SHAPES: readonly Edit[] = [
  ['events.ts', 'version: 2,', 'version: 3,'],
  ['events.ts', 'lines: z.array(Line)', 'items: z.array(Line)'],
  ['events.ts', '      },\n    ],', '}, ({ customer, lines }) => ({ customer, items: lines })],'],
  ['carts.ts', 'lines: [...lines]', 'items: [...lines]'],
  ['orders.ts', '...params, ...data,', '...params, customer: data.customer, lines: data.items,'],
  ['order-process.ts', 'data.lines', 'data.items'],
  ['overview.ts', 'data.lines', 'data.items'],

  [
    'events.ts',
    'data: Line,',
    'data: Line.extend({ via: z.string() }), version: 2, compatibleSince: 1, ' +
      "upcast: [(old) => ({ ...old, via: 'web' })],",
  ],
  ['carts.ts', '{ sku, quantity, cents }', "{ sku, quantity, cents, via: 'app' }"],
];

export function addedOrderEvent(name: string): Edit[] {
  return [
    ['events.ts', "'/orders/{id}/refunded': {},", `$& '/orders/{id}/${name}': {},`],
    ['orders.ts', 'evolve: {', `$& '/orders/{id}/${name}': (order) => order,`],
  ];
}

/** The order process responds to the event `cause` with a new one, which becomes the status in the overview. */
export function addedStep(cause: string, effect: string): Edit[] {
  const [from, to] = [cause, effect].map((name) => `'/orders/{id}/${name}'`);
  return [
    ...addedOrderEvent(effect),
    ['order-process.ts', 'glob: [', `$& ${from},`],
    ['order-process.ts', 'switch (template) {', `$& case ${from}: return delivery.respond([event(${to}, params)]);`],
    ['overview.ts', 'switch (template) {', `$& case ${to}: return setStatus(params.id, '${effect}');`],
  ];
}

/**
 * Each version gets its own copy of the client's classes, as it does if it imports both entry points of the package.
 */
export async function versionWith(context: TestContext, edits: readonly Edit[]): Promise<Version> {
  const editing: Plugin = {
    name: 'edits',
    setup(bundler) {
      bundler.onLoad({ filter: /cluster-examples/ }, ({ path }) => {
        let contents = readFileSync(path, 'utf8');
        for (const [, before, after] of edits.filter(([file]) => file === basename(path))) {
          assert.ok(contents.includes(before), `${path} lacks ${before}`);
          contents = contents.replaceAll(before, after);
        }
        return { contents, loader: 'ts' };
      });
    },
  };
  const outfile = `${ROOT}.setup/shop-${randomUUID()}.mjs`;
  context.after(() => rmSync(outfile, { force: true }));
  const contents = "export * from './shop.ts'; export { Database } from './overview.ts'; export * from './events.ts';";
  await build({
    stdin: { contents, resolveDir: `${ROOT}cluster-examples/shop` },
    alias: { 'flotilla/client': `${ROOT}src/client/typed/event-definitions.ts` },
    plugins: [editing],
    bundle: true,
    packages: 'external',
    platform: 'node',
    format: 'esm',
    outfile,
  });
  return await import(pathToFileURL(outfile).href);
}

/** Starts one instance, and lets each customer place orders of 600 cents until `finish`. */
export async function openShop(first: Version, connect: () => FlotillaClient) {
  const database = new first.Database();
  const charged = new Set<string>();
  const payments = { charge: async (order: string) => ({ status: 'paid', charge: String(charged.add(order).size) }) };
  const serving: Shop[] = [];
  const start = async (version: Version) => {
    const client = connect();
    await version.migrateShop(client);
    serving.push(await version.startShop(client, database, payments));
  };
  // Each request goes to the next instance, so all versions work on the same carts.
  const instance = (turn: number) => serving[turn % serving.length] ?? assert.fail('no instance is running');
  await start(first);
  await instance(0).list('tea', 300, 1e6, 1e6);
  for (const name of CUSTOMERS) await instance(0).register(name, name, `${name}@example.org`);

  const placed: string[] = [];
  let isOpen = true;
  const load = Promise.all(
    CUSTOMERS.map(async (customer) => {
      for (let turn = 0; isOpen; turn++) {
        await instance(turn).addItem(customer, 'tea', 1);
        await instance(turn + 1).addItem(customer, 'tea', 1);
        const { state, lastId } = await instance(turn).checkOut(customer);
        const { orders } = await instance(turn + 1).overviewOf(customer, lastId);
        assert.equal(orders.find(({ id }) => id === state.lastOrder)?.cents, 600);
        placed.push(state.lastOrder);
      }
    }),
  );
  return {
    database,
    charged,
    placed,
    start,
    stop: (at: number) => serving.splice(at, 1)[0]?.stop(),
    more: (orders: number, from = placed.length) =>
      Promise.race([load, until(`${orders} more orders are placed`, () => placed.length >= from + orders)]),
    /** Ends the load, and waits for the order process and the overview. */
    async finish() {
      isOpen = false;
      await load;
      const group = connect().group('order-process');
      await until('the order process is idle', async () => {
        const { backlog, inFlight } = await group.info();
        return backlog === 0 && inFlight === 0;
      });
      assert.equal((await group.info()).parked, 0);
      await instance(0).overviewOf('ann');
    },
    // If the cluster closed under running instances, their errors would hide the test's own failure.
    async [Symbol.asyncDispose]() {
      isOpen = false;
      await Promise.all(serving.map((shop) => shop.stop()));
    },
  };
}
