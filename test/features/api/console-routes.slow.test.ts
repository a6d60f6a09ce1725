import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

test(
  'a node serves the console with a strict policy and logs its URL',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const { port, logPath } = cluster.node(1);
    const url = `http://127.0.0.1:${port + 1000}/`;
    await until('the URL is logged', () => readFileSync(logPath, 'utf8').includes(url));
    const page = await fetch(url);
    const policy = page.headers.get('content-security-policy') ?? '';
    assert.match(policy, /default-src 'none'.*frame-ancestors 'none'/);
    assert.doesNotMatch(policy, /unsafe|\*/);
    const css = await (await fetch(`${url}console/main.css`)).text();
    const assets = [...`${await page.text()}${css}`.matchAll(/(?:"console|url\("\.)\/([^"]+)/g)].map(
      ([, name]) => name,
    );
    assert.equal(assets.length, 5);
    for (const name of assets) {
      const served = Buffer.from(await (await fetch(`${url}console/${name}`)).arrayBuffer());
      assert.ok(served.equals(readFileSync(new URL(`../../../dist/console/${name}`, import.meta.url))), name);
    }
    assert.equal((await fetch(`${url}console/client.cjs`)).status, 404);
  }),
);

test(
  '--no-console removes the pages and keeps the API',
  withEmbeddedCluster({ nodes: 1, args: ['--no-console'] }, async (cluster) => {
    const node = cluster.node(1);
    for (const path of ['/', '/console/main.js']) assert.equal((await node.http(path))?.status, 404);
    const get = async (path: string) => JSON.parse((await node.http(path))?.text ?? '');
    await cluster.client().append(['/a/1', '/a/1', '/a/.hidden', '/b'].map((namespace) => ({ namespace })));
    const first = await get('/v1/streams/default/namespaces/children?limit=1');
    assert.deepEqual(first.children, [{ path: '/a/', branch: true, events: 3, namespaces: 2, truncated: false }]);
    assert.deepEqual(await get(first.next), {
      children: [{ path: '/b', branch: false, events: 1, namespaces: 1, truncated: false }],
    });
    const { nodes, unavailableStreams } = await get('/v1/cluster/activity');
    assert.deepEqual([nodes[0].eventsIn, nodes[0].replicaLag, unavailableStreams.count], [4, 0, 0]);
    assert.ok(nodes[0].diskFreeBytes > 0 && nodes[0].appendLatency.at(-1).count > 0);
    assert.equal((await get('/v1/identity')).account, undefined);
  }),
);
