/** The programs of docs/client.md do what it says. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { outputOf } from '../../support/docs.js';
import { withReadyCluster } from '../../support/processes/cluster.js';

test(
  'a value is written and read, and orders are typed and paid once',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    const node = cluster.node(1);
    assert.equal(await outputOf('client.md', 'client.get(id)', node), '/orders/7 placed { total: 42 }\n42\n');
    assert.equal(await outputOf('client.md', 'defineEvents', node), '8 42\n{ due: 0 }\n');
    let paid = 0;
    for await (const _ of cluster.client().read({ glob: '/orders/8/paid' })) paid++;
    assert.equal(paid, 1);
  }),
);
