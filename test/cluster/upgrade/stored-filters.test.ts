import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withCluster } from '../../support/processes/cluster.ts';
import { releasedClient } from '../compat/release-build.ts';
import { killAll, start } from './releases.ts';

const where = 'data.title = war or peace';

test(
  'the filters that 0.1.0b stored work after the upgrade, although new ones are refused',
  withCluster({ nodes: 1 }, async (cluster) => {
    await start(cluster, 'ad8c9e0');
    const node = cluster.node(1);
    const old = new (await releasedClient('ad8c9e0'))({ hosts: node.address });
    await old.append(['war', 'war or peace'].map((title) => ({ namespace: '/a', data: { title } })));
    await old.channel('a').create({ where });
    await old.group('books', { where }).create();
    await old.close();

    await killAll(cluster);
    await start(cluster, 'current');
    const client = cluster.client();
    await client.group('books', { where }).create();
    await client.channel('a').create({ where });
    const consume = ['consume', '-t', '-g', 'books', '-l', '1', '--where', where];
    const { stdout, stderr } = await cluster.command(node, consume);
    assert.match(stdout, /war or peace/, stderr);
    assert.match(stderr, /put it in quotes/);
    await assert.rejects(client.group('new', { where }).create(), { code: 'INVALID_ARGUMENT' });
  }),
);
