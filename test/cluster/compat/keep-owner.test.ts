import assert from 'node:assert/strict';
import { test } from 'node:test';
import { importBuilt } from '../../../scripts/compat/cli-flags.js';
import { VERSION_7 } from '../../../src/base/index.js';
import { open } from '../../../src/node/index.js';
import { withCluster } from '../../support/processes/cluster.js';
import { versionActive } from '../upgrade/releases.js';
import { releaseBuild } from './release-build.js';

test(
  'a node of 0.5.0 refuses keepOwner instead of ignoring it',
  withCluster({ nodes: 2 }, async (cluster) => {
    const { dataDir, nodes } = cluster;
    const released = await importBuilt<{ open: typeof open }>(await releaseBuild('68dee4a'), 'src/node/index.js');
    const [first, second] = nodes.map(({ actor, port, peers }) => ({ dataDir, actorId: actor, port, peers }));
    await using old = await released.open(first);
    await using upgraded = await open(second);
    const { client } = upgraded;
    await client.stream();
    for (const node of nodes) await versionActive(node, VERSION_7);
    await client.transferLeadership(first.actorId);
    const event = { namespace: '/due' };
    const change = { cron: '@monthly', event, keepOwner: true };
    const info = await client.recurring('job').set({ cron: '@yearly', event });
    for (const each of [client, cluster.client({ hosts: old.address })])
      await assert.rejects(each.recurring('job').set(change), { code: 'UPGRADE_NEEDED', message: /0\.6\.0/ });
    assert.deepEqual(await client.recurring('job').info(), info);

    await client.transferLeadership(second.actorId);
    await client.recurring('job').set(change);
    await client.transferLeadership(first.actorId);
    assert.equal((await old.client.recurring('job').info()).cron, '@monthly');
  }),
);
