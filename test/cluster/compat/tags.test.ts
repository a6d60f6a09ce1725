/** Tests tags and queries between this checkout and the releases that lack them. */
import assert from 'node:assert/strict';
import { on, once } from 'node:events';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import type { Event, FlotillaClient, ReadOptions } from '../../../src/client/index.js';
import { SUPPORTED_VERSIONS } from '../../../src/wire/index.js';
import { start as run } from '../../features/derived/fixture.js';
import { firstBatchId } from '../../support/ids.js';
import { withCluster, withEmbeddedCluster } from '../../support/processes/cluster.js';
import { toArray } from '../../support/to-array.js';
import { start, versionActive } from '../upgrade/releases.js';
import { releasedClient } from './release-build.js';

const tags = ['t:7'];
const UPGRADE_NEEDED = { code: 'UPGRADE_NEEDED' };

function withoutNewFields(event: Event): object {
  const { tags: _, deliverAt: __, ...known } = event.toJSON();
  return known;
}

for (const release of ['a8c31cb', 'ad8c9e0', '9d5ed7a']) {
  test(
    `the client of ${release} reads and consumes tagged events`,
    withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
      await using old = new (await releasedClient(release))({ hosts: cluster.node(1).address });
      const client = cluster.client({ compression: true });
      const tailed = toArray(old.tail({ limit: 202 }));
      const events = Array.from({ length: 200 }, (_, at) => ({
        namespace: `/a/${at % 50}`,
        tags: [`t:${at % 50}`],
        data: `${at}`,
      }));
      await client.append(events);
      const large = { namespace: '/large', tags: ['large'], data: 'text '.repeat(5000) };
      await client.append([large, { ...large, delayMs: 1 }]);
      await client.channel('tagged').create({ tags });
      const compare = async (options: ReadOptions, found = toArray(old.read(options))): Promise<void> => {
        const expected = (await toArray(client.read(options))).map(withoutNewFields);
        assert.ok(expected.length > 0);
        assert.deepEqual((await found).map(withoutNewFields), expected, JSON.stringify(options));
      };
      await compare({}, tailed);
      for (const options of [{}, { backwards: true }, { glob: '/a/7' }, { glob: '/a/1*' }, { last: 100 }])
        await compare(options);
      if (release === 'a8c31cb') return;

      await compare({ channel: 'tagged' });
      assert.equal((await old.get(firstBatchId(8))).text(), '7');
      const expected = ['7', '57', '107', '157'];
      await client.group('tagged', { tags }).create();
      const delivered: string[] = [];
      for await (const { event } of old.group('tagged')) if (delivered.push(event.text()) === 4) break;
      assert.deepEqual(delivered, expected);
      const onCaughtUp = (): void => void client.publish([{ namespace: '/cursor', tags, data: 'moved' }]);
      for await (const event of old.tail({ glob: '/cursor', nonDurable: true, onCaughtUp })) {
        assert.equal(event.text(), 'moved');
        break;
      }
      if (release === 'ad8c9e0') return;

      await compare({ latest: true });
      assert.deepEqual(await old.aggregate('/a/7', [''], (all, event) => [...all, event.text()]).read(), [
        '',
        ...expected,
      ]);
      // The old client is rejected, because it would run the projection with only the filter terms that it knows.
      await client.projection('tagged', { tags }).rebuild();
      await assert.rejects(run(old.projection('tagged'), () => undefined).done, UPGRADE_NEEDED);
    }),
  );
}

/** Every call that an older node would misread if it ignored the tags, the query or a limit. */
function callsOf(client: FlotillaClient): Record<string, () => Promise<unknown>> {
  const event = { namespace: '/a' };
  return {
    rateLimit: () => client.group('paced', { rateLimit: { max: 2, perMs: 1000 } }).create(),
    holdOnPark: () => client.group('plain').set({ holdOnPark: true }),
    scheduled: () => toArray(client.scheduled({ tags })),
    postpone: async () => {
      for await (const delivery of client.group('later', { backoffMs: 1 })) return await delivery.postpone();
    },
    append: () => client.append([{ ...event, tags }]),
    publish: () => client.publish([{ ...event, tags }]),
    condition: () => client.append([event], { expectNone: ['/none', { tags: ['none'] }] }),
    read: () => toArray(client.read({ tags })),
    tail: () => toArray(client.tail({ anyOf: [{ tags }], limit: 1 })),
    channel: () => client.channel('tagged').create({ tags }),
    group: () => client.group('tagged', { tags }).create(),
    'group change': () => client.group('plain').set({ tags }),
    projection: () => client.projection('tagged', { tags }).rebuild(),
    webhook: () => client.webhook('hook').create({ url: 'http://127.0.0.1:1/', tags: ['none'] }),
  };
}

test(
  'tags and queries fail with UPGRADE_NEEDED on any node until the last one is upgraded',
  withCluster({ args: ['--webhook-allow', '127.0.0.1/32'] }, async (cluster) => {
    const [old, ...upgraded] = cluster.nodes;
    assert.ok(old !== undefined);
    await Promise.all([start(cluster, '9d5ed7a', [old]), start(cluster, 'current', upgraded)]);
    await versionActive(old, 4);
    await cluster.client().produce({ namespace: '/a' });
    await cluster.client().group('plain').create();
    for (const { address } of cluster.nodes) {
      const client = cluster.client({ hosts: address, followLeader: false });
      for (const [name, call] of Object.entries(callsOf(client)))
        await assert.rejects(call, UPGRADE_NEEDED, `${name} on ${address}`);
    }
    await cluster.client().group('plain').set({ rateLimit: null, holdOnPark: false });
    const socket = new WebSocket(`ws://127.0.0.1:${cluster.node(2).port + 1000}/v1/streams/default/socket`);
    await once(socket, 'open');
    socket.send(JSON.stringify({ op: 'subscribe', id: 'a', group: 'plain' }));
    for await (const [text] of on(socket, 'message')) {
      const { op, code, deliveries: [{ deliveryId }] = [{}] } = JSON.parse(String(text));
      if (op === 'deliveries') socket.send(JSON.stringify({ op: 'ack', id: 'a', postpone: [{ deliveryId }] }));
      if (op === 'deliveries' || op === 'subscribed') continue;
      socket.terminate();
      assert.equal(code, 'UPGRADE_NEEDED');
      break;
    }
    assert.equal((await cluster.equalDumps()).length, 1);

    await old.kill('SIGTERM');
    await start(cluster, 'current', [old]);
    for (const node of cluster.nodes) await versionActive(node, SUPPORTED_VERSIONS.highest);
    for (const call of Object.values(callsOf(cluster.client()))) await call();
  }),
);
