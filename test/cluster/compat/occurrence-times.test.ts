/** Tests occurrence times and default metadata between this checkout and the releases that lack them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.js';
import { SUPPORTED_VERSIONS } from '../../../src/wire/index.js';
import { textsOf } from '../../support/in-memory.js';
import { withCluster, withEmbeddedCluster } from '../../support/processes/cluster.js';
import { toArray } from '../../support/to-array.js';
import { start, versionActive } from '../upgrade/releases.js';
import { releasedClient } from './release-build.js';

test(
  'released clients read and consume events with occurrence times',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client({ compression: true });
    const dated = (at: number) => ({ namespace: `/a/${at % 50}`, data: `${at} `.repeat(20), occurredAt: -at });
    for (const extra of [{}, { tags: ['t'] }, { delayMs: 3_600_000 }])
      await client.append(Array.from({ length: 100 }, (_, at) => ({ ...dated(at), ...extra })));
    for (const release of ['ad8c9e0', '9d5ed7a', '1e824f7']) {
      await using old = new (await releasedClient(release))({ hosts: cluster.node(1).address });
      for (const options of [{}, { backwards: true }, { glob: '/a/7' }, { glob: '/a/1*' }, { tail: true, limit: 300 }])
        assert.deepEqual(await textsOf(old.read(options)), await textsOf(client.read(options)), release);
      const delivered: string[] = [];
      for await (const { event } of old.group(release, { glob: '/a/7' })) if (delivered.push(event.text()) === 4) break;
      assert.deepEqual(
        delivered,
        [7, 57, 7, 57].map((at) => dated(at).data),
      );
      if (release === '1e824f7') assert.deepEqual((await toArray(old.read()))[100]?.tags, ['t']);
    }
  }),
);

function callsOf(client: FlotillaClient, user: string): Record<string, () => Promise<unknown>> {
  return {
    append: () => client.append([{ namespace: '/a', occurredAt: 0 }]),
    publish: () => client.publish([{ namespace: '/a', occurredAt: 0 }]),
    read: () => toArray(client.read({ occurredSince: 0 })),
    key: () => client.withMetadata({ user }).append([{ namespace: '/once' }], { idempotencyKey: 'k' }),
  };
}

test(
  "the new fields wait for the last node's upgrade, and a CloudEvent's time does not",
  withCluster({ nodes: 2 }, async (cluster) => {
    const [old, upgraded] = [cluster.node(1), cluster.node(2)];
    await Promise.all([start(cluster, '1e824f7', [old]), start(cluster, 'current', [upgraded])]);
    for (const node of cluster.nodes) await versionActive(node, 5);
    await cluster.client().withMetadata({ user: 'u7' }).produce({ namespace: '/a' });
    const time = '2020-01-01T00:00:00.000Z';
    for (const { address, port } of cluster.nodes) {
      const client = cluster.client({ hosts: address, followLeader: false });
      const calls = Object.entries(callsOf(client, address));
      await Promise.all(
        calls.map(([name, call]) => assert.rejects(call, { code: 'UPGRADE_NEEDED' }, `${name} on ${address}`)),
      );
      const headers = {
        'ce-specversion': '1.0',
        'ce-id': address,
        'ce-source': '/ce',
        'ce-type': 't',
        'ce-time': time,
      };
      const response = await fetch(`http://127.0.0.1:${port + 1000}/v1/streams/default/events`, {
        method: 'POST',
        headers,
      });
      assert.ok(response.ok, await response.text());
      await client.append(await toArray(client.read({ glob: '/ce', limit: 1 })));
    }
    await old.kill('SIGTERM');
    await start(cluster, 'current', [old]);
    for (const node of cluster.nodes) await versionActive(node, SUPPORTED_VERSIONS.highest);
    for (const { address } of cluster.nodes)
      for (const call of Object.values(callsOf(cluster.client({ hosts: address, followLeader: false }), address)))
        await call();
    const count = async (options: object) => (await toArray(cluster.client().read(options))).length;
    assert.equal(await count({ occurredSince: time, occurredUntil: '2020-01-02' }), 4);
    assert.equal(await count({ glob: '/once' }), 1);
  }),
);
