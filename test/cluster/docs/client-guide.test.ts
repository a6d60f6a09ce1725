/** Tests that the client examples in the documentation run as documented. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { outputOf } from '../../support/docs.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';

test(
  "the TypeScript guide's examples round-trip a value and pay a typed order once",
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const node = cluster.node(1);
    assert.equal(
      await outputOf('guides/typescript.md', 'client.get(id)', node),
      '/orders/7 placed { total: 42 }\n42\n',
    );
    assert.equal(await outputOf('guides/typed-events.md', 'defineEvents', node), '8 42\n{ due: 0 }\n');
    let paid = 0;
    for await (const _ of cluster.client().read({ glob: '/orders/8/paid' })) paid++;
    assert.equal(paid, 1);
  }),
);

test(
  'the programs in the README and the aggregates guide run as documented',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const node = cluster.node(1);
    assert.equal(await outputOf('../README.md', 'defineEvents', node), 'pack 1 teapot\n');
    assert.equal(await outputOf('guides/aggregates.md', 'stock.change(', node), '0\n');
    assert.equal(await outputOf('guides/aggregates.md', 'library.change(', node), '2\n');
  }),
);
