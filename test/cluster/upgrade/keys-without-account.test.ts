import assert from 'node:assert/strict';
import { test } from 'node:test';
import { importFrom } from '../../../scripts/compat/checkout-modules.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { open } from '../../../src/node/index.ts';
import { textsOf } from '../../support/in-memory.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { releaseBuild, releasedClient } from '../compat/release-build.ts';
import { versionActive } from './releases.ts';

const pay = (client: FlotillaClient, key: string) =>
  client.append([{ namespace: '/payments', data: key }], { idempotencyKey: key });

test(
  'every caller without an account finds the idempotency keys that 0.4.0 stored for any of them',
  withCluster({ nodes: 1 }, async (cluster) => {
    const released = await importFrom<{ open: typeof open }>(await releaseBuild('d3fca2f'), 'src/node/index.ts');
    const node = cluster.node(1);
    const options = { dataDir: cluster.dataDir, port: node.port };
    const ids = new Map<string, string>();
    {
      await using old = await released.open(options);
      await using remote = new (await releasedClient('d3fca2f'))({ hosts: node.address });
      await versionActive(node, 6);
      for (const [key, client] of Object.entries({ embedded: old.client, remote }))
        ids.set(key, (await pay(client, key)).id);
    }
    await using upgraded = await open(options);
    for (const client of [upgraded.client, cluster.client()])
      for (const [key, id] of ids) assert.equal((await pay(client, key)).id, id);
    assert.deepEqual(await textsOf(upgraded.client.read()), [...ids.keys()]);
  }),
);
