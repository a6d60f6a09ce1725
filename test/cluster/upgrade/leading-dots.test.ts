import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withCluster } from '../../support/processes/cluster.ts';
import { releasedClient } from '../compat/release-build.ts';
import { killAll, start, versionActive } from './releases.ts';

const ANN = { namespace: '/mails/.ann' };

test(
  'a filter that 0.8.0 stored matches a leading dot after the upgrade',
  withCluster({ nodes: 1 }, async (cluster) => {
    await start(cluster, '38104ce');
    await versionActive(cluster.node(1), 9);
    await using old = new (await releasedClient('38104ce'))({ hosts: cluster.node(1).address });
    await old.group('mails', { glob: '/mails/*' }).create();
    await old.group('skipping', { glob: '/mails/*', skipDotted: true }).create();
    await old.channel('mails').create({ glob: '/mails/*' });
    await assert.rejects(old.produce(ANN), /leading dot|starts with a dot/);

    await killAll(cluster);
    await start(cluster, 'current');
    const client = cluster.client();
    const { id } = await client.produce(ANN);
    assert.equal((await client.group('mails').info()).backlog, 1);
    assert.equal((await client.group('skipping').info()).backlog, 0);
    assert.equal((await Array.fromAsync(client.read({ channel: 'mails' })))[0]?.id, id);
  }),
);
