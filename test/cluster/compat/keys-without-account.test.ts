import assert from 'node:assert/strict';
import { test } from 'node:test';
import { importBuilt } from '../../../scripts/compat/cli-flags.js';
import { VERSION_6 } from '../../../src/base/index.js';
import type { FlotillaClient } from '../../../src/client/index.js';
import { open } from '../../../src/node/index.js';
import { textsOf } from '../../support/in-memory.js';
import { withCluster } from '../../support/processes/cluster.js';
import { until } from '../../support/until.js';
import { versionActive } from '../upgrade/releases.js';
import { releaseBuild } from './release-build.js';

const pay = (client: FlotillaClient, key: string) =>
  client.append([{ namespace: '/payments', data: key }], { idempotencyKey: key });

test(
  'in a cluster with a store of 0.4.0, an upgraded member finds the keys of every caller without an account',
  withCluster({ nodes: 2 }, async (cluster) => {
    const released = await importBuilt<{ open: typeof open }>(await releaseBuild('d3fca2f'), 'src/node/index.js');
    const { dataDir, nodes } = cluster;
    const [first, second] = nodes.map(({ actor, port, peers }) => ({ dataDir, actorId: actor, port, peers }));
    await using old = await released.open(first);
    await using upgraded = await open(second);
    const [oldClients, newClients] = [old, upgraded].map((store) => [
      store.connect({ followLeader: false }),
      cluster.client({ hosts: store.address, followLeader: false }),
    ]);
    const keys: string[] = [];
    await upgraded.client.stream();
    for (const node of nodes) await versionActive(node, VERSION_6);
    for (const leader of nodes) {
      await cluster.client().transferLeadership(leader.actor);
      for (const [at, client] of [...oldClients, ...newClients].entries()) {
        const key = `${leader.actor}-${at}`;
        keys.push(key);
        const { id } = await pay(client, key);
        await until('the upgraded member has the event', async () => (await nodes[1].dump()).length === keys.length);
        // The older member still finds the keys of the same kind of caller.
        for (const retrying of [...newClients, oldClients[at % 2]]) assert.equal((await pay(retrying, key)).id, id);
      }
    }
    assert.deepEqual(await textsOf(upgraded.client.read()), keys);
  }),
);
