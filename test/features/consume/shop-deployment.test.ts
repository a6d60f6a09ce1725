/** Deploys a new version of cluster-examples/shop beside the running one. */
import assert from 'node:assert/strict';
import { readFileSync, rmSync } from 'node:fs';
import { basename } from 'node:path';
import { type TestContext, test } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build, type Plugin } from 'esbuild';
import type { ChangeReceipt, FlotillaClient } from '../../../src/client/index.js';
import { toArray } from '../../cluster/compat/to-array.js';
import { startTestCluster } from '../../support/in-memory.js';
import { until } from '../../support/until.js';
import { captureWarnings } from '../../support/warnings.js';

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
  Database: new () => unknown;
  startShop(client: FlotillaClient, database: unknown, payments: unknown): Promise<Shop>;
}

type Edit = readonly [file: string, before: string, after: string];

/** The new version ships paid orders, renames the lines of an order, and records where an item was added. */
const NEXT_VERSION: readonly Edit[] = [
  ['events.ts', "'/orders/{id}/refunded': {},", "$& '/orders/{id}/shipped': {},"],
  ['orders.ts', "'/orders/{id}/deadline-set': (order) => order,", "$& '/orders/{id}/shipped': (order) => order,"],
  ['order-process.ts', 'glob: [', "$& '/orders/{id}/paid',"],
  [
    'order-process.ts',
    'switch (template) {',
    "$& case '/orders/{id}/paid': return delivery.respond([event('/orders/{id}/shipped', params)]);",
  ],
  ['overview.ts', 'switch (template) {', "$& case '/orders/{id}/shipped': return setStatus(params.id, 'shipped');"],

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

/**
 * Each version gets its own copy of the client's classes, as it does if it imports both entry points of the package.
 */
async function versionWith(context: TestContext, edits: readonly Edit[]): Promise<Version> {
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
  const outfile = `${ROOT}.setup/shop-${process.pid}-${edits.length}.mjs`;
  context.after(() => rmSync(outfile, { force: true }));
  const contents = "export * from './shop.js'; export { Database } from './overview.js';";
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

test('a new application version with added and changed events runs beside the old one under load', async (context) => {
  const warnings = captureWarnings(context);
  const [current, next] = await Promise.all([versionWith(context, []), versionWith(context, NEXT_VERSION)]);
  await using cluster = await startTestCluster();
  const database = new current.Database();
  const charged: string[] = [];
  const payments = { charge: async (order: string) => ({ status: 'paid', charge: String(charged.push(order)) }) };
  const started: Shop[] = [];
  // If the cluster closed under running instances, their errors would hide the test's own failure.
  await using _instances = {
    [Symbol.asyncDispose]: async () => void (await Promise.all(started.map((shop) => shop.stop()))),
  };
  async function start(version: Version): Promise<Shop> {
    const shop = await version.startShop(cluster.connect({ aggregateCacheBytes: 1 << 20 }), database, payments);
    started.push(shop);
    return shop;
  }
  const old = await start(current);
  const serving = [old];
  const customers = ['ann', 'ben', 'cy', 'dee'];
  await old.list('tea', 300, 1e6, 1e6);
  for (const name of customers) await old.register(name, name, `${name}@example.org`);

  // Each request goes to the next instance, so both versions work on the same carts.
  const placed: string[] = [];
  const instance = (turn: number) => serving[turn % serving.length] ?? old;
  let isOpen = true;
  const load = Promise.all(
    customers.map(async (customer) => {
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
  const more = (orders: number, from = placed.length) =>
    Promise.race([load, until(`${orders} more orders are placed`, () => placed.length >= from + orders)]);

  await more(8);
  const fresh = await start(next);
  const sinceDeployment = placed.length + customers.length;
  serving.push(fresh);
  await more(16);
  await old.stop();
  // An old instance that restarts must not narrow the filters.
  serving[0] = await start(current);
  await more(16);
  await serving.shift()?.stop();
  await more(4);
  isOpen = false;
  await load;

  const group = cluster.client.group('order-process');
  await until('the order process is idle', async () => {
    const { backlog, inFlight } = await group.info();
    return backlog === 0 && inFlight === 0;
  });
  const overviews = await Promise.all(customers.map((customer) => fresh.overviewOf(customer)));
  const statuses = new Map(overviews.flatMap(({ orders }) => orders.map(({ id, status }) => [id, status])));
  for (const [at, id] of placed.entries()) {
    const steps = (await toArray(cluster.client.read({ glob: `/orders/${id}/*` }))).map(({ type }) => type);
    // An order that was paid before the deployment is not shipped.
    const isShipped = at >= sinceDeployment || steps.includes('orders.shipped');
    const expected = ['placed', 'reserved', 'deadline-set', 'paid', ...(isShipped ? ['shipped'] : [])];
    assert.deepEqual(
      [steps.join(), statuses.get(id)],
      [expected.map((step) => `orders.${step}`).join(), expected.at(-1)],
    );
  }
  assert.deepEqual([(await group.info()).parked, new Set(charged).size], [0, placed.length]);
  assert.deepEqual(
    warnings.filter((warning) => /fail|migrate/.test(warning)),
    [],
  );
});
