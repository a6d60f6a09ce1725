import assert from 'node:assert/strict';
import { test } from 'node:test';
import { importBuilt } from '../../../scripts/compat/cli-flags.js';
import { VERSION_7, VERSION_8 } from '../../../src/base/index.js';
import { open } from '../../../src/node/index.js';
import { withCluster } from '../../support/processes/cluster.js';
import { versionActive } from '../upgrade/releases.js';
import { releaseBuild } from './release-build.js';

const KEEP = { keepUnfinished: true, maxBytes: 2 ** 30 };

test(
  'a cluster with a node of 0.6.0 refuses keepUnfinished, and a client of 0.6.0 later leaves it unchanged',
  withCluster({ nodes: 2 }, async (cluster) => {
    const { dataDir, nodes } = cluster;
    const build = await releaseBuild('5289e1b');
    const released = await importBuilt<{ open: typeof open }>(build, 'src/node/index.js');
    const [first, second] = nodes.map(({ actor, port, peers }) => ({ dataDir, actorId: actor, port, peers }));
    const old = await released.open(first);
    await using upgraded = await open(second);
    try {
      await upgraded.client.stream();
      for (const node of nodes) await versionActive(node, VERSION_7);
      for (const { actorId } of [first, second]) {
        await upgraded.client.transferLeadership(actorId);
        for (const { address: hosts } of nodes) {
          const client = cluster.client({ hosts });
          const refusal = { code: 'UPGRADE_NEEDED', message: /keepUnfinished/ };
          await assert.rejects(client.setStream(KEEP), refusal);
          await assert.rejects(client.createStream('jobs', KEEP), refusal);
          const { settings } = await client.setStream({ keepUnfinished: false, maxEvents: 5 });
          assert.deepEqual([settings.maxEvents, settings.maxBytes, settings.keepUnfinished], [5, null, false]);
        }
      }
    } finally {
      await old.close();
    }

    await using _ = await open(first);
    for (const node of nodes) await versionActive(node, VERSION_8);
    await upgraded.client.setStream(KEEP);
    const { FlotillaClient } = await importBuilt(build, 'src/client/index.js');
    await using client = new FlotillaClient({ hosts: upgraded.address });
    await client.setStream({ ...(await client.stream()).settings, maxEvents: 7 });
    const { settings } = await upgraded.client.stream();
    assert.deepEqual([settings.maxEvents, settings.keepUnfinished], [7, true]);
  }),
);
