import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { importFrom } from '../../../scripts/compat/checkout-modules.ts';
import { SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import { open } from '../../../src/node/index.ts';
import { backUp, restoreInto } from '../../../src/offline/index.ts';
import { assertGone, assertStored, mentions, Person, populate } from '../../features/erasure/fixture.ts';
import { Receiver } from '../../support/clients/receiver.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { releaseBuild } from '../compat/release-build.ts';
import { versionActive } from './releases.ts';

test(
  'after the upgrade, an erasure removes the targets of redirects that 0.4.0 stored',
  withCluster({ nodes: 2 }, async (cluster, context) => {
    const { dataDir, nodes } = cluster;
    const ann = new Person();
    const location = `/people/${ann.fields.data}`;
    const receiver = await Receiver.start(() => (response) => response.writeHead(303, { location }).end());
    context.after(() => receiver.stop());
    const build = await releaseBuild('d3fca2f');
    const released = await importFrom<{ open: typeof open }>(build, 'src/node/index.ts');
    const flags = { 'webhook-allow': '127.0.0.1', 'segment-bytes': '1MiB' };
    const [first, second] = nodes.map(({ actor, port, peers }) => ({ dataDir, actorId: actor, port, peers, flags }));
    {
      await using old = await released.open(first);
      await using _ = await released.open(second);
      const hook = old.client.webhook('hook');
      await old.client.stream();
      for (const node of nodes) await versionActive(node, 6);
      await hook.create({ url: receiver.url, maxDeliveries: 1, onUndeliverable: 'pause' });
      await old.client.produce(ann.event());
      await until('the webhook has paused', async () => (await hook.info()).paused);
      await populate(old.client, [], 16);
      await (await old.client.erase(ann.selector)).purged();
    }
    for (const { actor } of nodes) await assertStored(join(dataDir, `node-${actor}`), [location]);

    await using upgraded = await open(first);
    await using _ = await open(second);
    const { client } = upgraded;
    const hook = client.webhook('hook');
    const stateOn = async (actor: number) => {
      await client.transferLeadership(actor);
      return { pausedFor: (await hook.info()).pausedFor, attempts: await hook.attempts() };
    };
    await client.stream();
    for (const node of nodes) await versionActive(node, SUPPORTED_VERSIONS.highest);
    await (await client.erase(ann.selector)).purged();
    const state = await stateOn(first.actorId);
    assert.deepEqual(await stateOn(second.actorId), state);
    assert.deepEqual([state.pausedFor !== '', state.attempts.map(({ status }) => status)], [true, [303]]);
    assert.equal(mentions(JSON.stringify(state), ann), false);
    await assertGone(dataDir, ann.markers);

    const directory = join(dataDir, '..', 'backup');
    await backUp({ client, stream: 'default', directory });
    await restoreInto({ client, backupDirectory: directory, stream: 'copy' });
    assert.deepEqual(await cluster.client({ stream: 'copy' }).webhook('hook').attempts(), state.attempts);
  }),
);
