import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NODE_NAME } from '../../../src/rpc/index.js';
import { withCluster } from '../../support/processes/cluster.js';
import { getOverTls } from '../../support/processes/secure-cluster.js';
import { killAll, start } from '../upgrade/releases.js';

const password = 'long enough';
const permissions = [{ actions: ['consume'], groups: ['books'] }] as const;
const where = 'data.title = war or peace';

test(
  'the current client works with a 0.1.0b node, and the filters that it stored work after the upgrade',
  withCluster({ nodes: 1, isSecure: true }, async (cluster) => {
    await start(cluster, 'ad8c9e0');
    const node = cluster.node(1);
    const { ca, identity, path } = cluster.key;
    const client = cluster.client({ ca, identity });
    const receipt = await client.append(['war', 'war or peace'].map((title) => ({ namespace: '/a', data: { title } })));
    assert.equal(receipt.replicas, undefined);

    for (const name of ['c', 'a', 'b']) await client.channel(name).create({ where });
    assert.deepEqual(
      (await client.channels({ limit: 1, after: 'a' })).map(({ name }) => name),
      ['b'],
    );

    const { secret } = await client.access.createKey('admin', [{ actions: ['admin'] }]);
    await client.access.createUser('ann', password, [{ actions: ['consumer'] }]);
    const refused = { code: 'UPGRADE_NEEDED' };
    const logIn = () => cluster.client({ ca }).access.createToken({ user: 'ann', password, permissions });
    await assert.rejects(client.access.createKey('limited', permissions), refused);
    await assert.rejects(logIn(), refused);
    const headers = { authorization: `Bearer ${secret}`, 'content-type': 'application/json' };
    const post = { method: 'POST', body: JSON.stringify({ name: 'limited', permissions }) };
    const url = `https://127.0.0.1:${node.port + 1000}/v1/keys`;
    assert.equal((await getOverTls(url, [ca], headers, NODE_NAME, post)).status, 400);
    assert.equal((await client.access.keys()).length, 1);
    await client.group('books', { where }).create();

    await killAll(cluster);
    await start(cluster, 'current');
    const { token } = await logIn();
    await cluster.client({ ca, token }).group('books', { where }).create();
    await client.channel('a').create({ where });
    const consume = ['consume', '-t', '-g', 'books', '-l', '1', '--where', where, '--cluster-key', path];
    const { stdout, stderr } = await cluster.command(node, consume);
    assert.match(stdout, /war or peace/, stderr);
    assert.match(stderr, /put it in quotes/);
    await assert.rejects(client.group('new', { where }).create(), { code: 'INVALID_ARGUMENT' });
  }),
);
