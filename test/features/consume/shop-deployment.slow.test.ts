/** Deploys a new version of cluster-examples/shop beside the running one. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startTestCluster } from '../../support/in-memory.ts';
import { captureCodedWarnings } from '../../support/warnings.ts';
import { addedStep, CHANGED_SHAPES, CUSTOMERS, openShop, versionWith } from './shop-fixture.ts';

test('a new application version with added and changed events runs beside the old one under load', async (context) => {
  const warnings = captureCodedWarnings(context);
  const current = await versionWith(context, []);
  const next = await versionWith(context, [...addedStep('paid', 'shipped'), ...CHANGED_SHAPES]);
  await using cluster = await startTestCluster();
  await using shop = await openShop(current, () => cluster.connect({ aggregateCacheBytes: 1 << 20 }));

  await shop.more(8);
  await shop.start(next);
  const sinceDeployment = shop.placed.length + CUSTOMERS.length;
  await shop.more(16);
  await shop.stop(0);
  // An old instance that restarts must not narrow the filters.
  await shop.start(current);
  await shop.more(16);
  await shop.stop(1);
  await shop.more(4);
  await shop.finish();

  for (const [at, id] of shop.placed.entries()) {
    const steps = (await Array.fromAsync(cluster.client.read({ glob: `/orders/${id}/*` }))).map(({ type }) => type);
    // An order that was paid before the deployment is not shipped.
    const isShipped = at >= sinceDeployment || steps.includes('orders.shipped');
    const expected = ['placed', 'reserved', 'deadline-set', 'paid', ...(isShipped ? ['shipped'] : [])];
    assert.deepEqual(
      [steps.join(), shop.database.tables.orders.get(id)?.status],
      [expected.map((step) => `orders.${step}`).join(), expected.at(-1)],
    );
  }
  assert.equal(shop.charged.size, shop.placed.length);
  // The orders that are not shipped are reported as missed.
  assert.deepEqual(
    warnings.filter((warning) => !warning.startsWith('FLOTILLA_MISSED_EVENTS')),
    [],
  );
});
