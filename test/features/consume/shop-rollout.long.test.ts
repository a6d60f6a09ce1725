/** Restarts the nodes under cluster-examples/shop, and then replaces its instances twice. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { captureCodedWarnings } from '../../support/warnings.ts';
import {
  addedOrderEvent,
  addedStep,
  CHANGED_SHAPES,
  CUSTOMERS,
  type Edit,
  openShop,
  versionWith,
} from './shop-fixture.ts';

const SHIPPING: readonly Edit[] = [
  ...CHANGED_SHAPES,
  ...addedOrderEvent('shipping-requested'),
  [
    'orders.ts',
    "event('/orders/{id}/paid', { id }, { charge })",
    "$&, event('/orders/{id}/shipping-requested', { id })",
  ],
  ...addedStep('shipping-requested', 'shipped'),
];

/** Also adds a tag to the stored orders. */
const INVOICING: readonly Edit[] = [
  ...SHIPPING,
  ['events.ts', 'version: 3,', '$& tags: ({ data }) => ({ buyer: data.customer }),'],
  ...addedOrderEvent('invoice-requested'),
  ['order-process.ts', "event('/orders/{id}/shipped', params)", "$&, event('/orders/{id}/invoice-requested', params)"],
  ...addedStep('invoice-requested', 'invoiced'),
];

test(
  'the shop goes through a rolling restart and two deployments without a warning, and its read model equals the log',
  withEmbeddedCluster({ nodes: 3 }, async (cluster, context) => {
    const warnings = captureCodedWarnings(context);
    const [first, ...later] = await Promise.all([[], SHIPPING, INVOICING].map((edits) => versionWith(context, edits)));
    await using shop = await openShop(first, () => cluster.client());
    await shop.start(first);
    await shop.more(4);
    for (const node of cluster.nodes) {
      await node.kill('SIGTERM');
      await shop.more(4);
      await cluster.start();
    }
    for (const version of later)
      for (let replaced = 0; replaced < 2; replaced++) {
        await shop.start(version);
        await shop.more(8);
        await shop.stop(0);
      }
    await shop.more(8);
    await shop.finish();

    const log = await Array.fromAsync(cluster.client().read({ subtree: '/orders' }));
    const orders = new Map();
    for (const id of new Set(log.map(({ namespace }) => namespace.split('/')[2]))) {
      const events = log.filter(({ namespace }) => namespace.startsWith(`/orders/${id}/`));
      const steps = events.map(({ namespace }) => namespace.split('/')[3]);
      assert.match(
        steps.join(' '),
        /^placed reserved deadline-set paid( shipping-requested shipped( invoice-requested invoiced)?)?$/,
      );
      const { customer, lines, items = lines } = events[0].value();
      orders.set(id, { id, customer, cents: items[0].quantity * items[0].cents, status: steps.at(-1) });
    }
    assert.deepEqual(shop.database.tables.orders, orders);
    assert.deepEqual(shop.database.tables.names, new Map(CUSTOMERS.map((name) => [name, name])));
    assert.deepEqual([new Set(orders.keys()), shop.charged], [new Set(shop.placed), new Set(shop.placed)]);
    assert.equal([...orders.values()].at(-1).status, 'invoiced');
    assert.deepEqual(warnings, []);
  }),
);
