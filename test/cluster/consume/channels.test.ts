/**
 * Tests channels on real nodes: every subscriber on any node receives the matching events until the channel is deleted.
 */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

const EVENTS = 300;

test(
  "subscribers on every node receive a channel's events, and fail with NOT_FOUND when it is deleted",
  withReadyCluster({}, async (cluster) => {
    const client = cluster.client();
    const channel = client.channel('Big-Orders');
    await assert.rejects(channel.info(), { code: 'NOT_FOUND' });
    const filter = { glob: '/ORDERS/*', ignoreCase: true, where: 'data.total >= 100' };
    const created = await channel.create(filter);
    assert.deepEqual(created, {
      name: 'Big-Orders',
      glob: ['/ORDERS/*'],
      exclude: [],
      type: [],
      where: ['data.total >= 100'],
      ignoreCase: true,
    });
    assert.deepEqual(await client.channel('big-orders').create(filter), created, 'creation is idempotent');
    await assert.rejects(client.channel('big-orders').create({ glob: '/other' }), {
      code: 'ALREADY_EXISTS',
      message: /channel "Big-Orders" already exists with a different filter/,
    });
    assert.deepEqual(await client.channels(), [created]);

    const produce = (from: number): Promise<unknown> =>
      Promise.all(
        Array.from({ length: EVENTS }, (_, n) =>
          client.produce({ namespace: `/orders/${n % 7}`, data: JSON.stringify({ total: from + n }) }),
        ),
      );
    const subscribers = cluster.nodes.flatMap((node) => [node, node]);
    const seen = subscribers.map(() => [] as number[]);
    const endings = subscribers.map(async ({ address }, at) => {
      const events = cluster.client({ hosts: address }).tail({ channel: 'big-orders' });
      for await (const event of events) seen[at]?.push((event.json() as { total: number }).total);
    });
    const ended = Promise.allSettled(endings);
    await produce(0);
    const wanted = Array.from({ length: EVENTS - 100 }, (_, n) => n + 100);
    await until('every subscriber has all events', () => seen.every(({ length }) => length >= wanted.length));
    for (const totals of seen)
      assert.deepEqual(
        totals.toSorted((left, right) => left - right),
        wanted,
      );

    // A restarted node recovers the channel from its log or a checkpoint.
    const leader = await cluster.leader();
    await leader.kill('SIGKILL');
    leader.start();
    await produce(1000);
    await until('the subscribers continue after the leader dies', () => seen.every(({ length }) => length >= 500));

    await client.channel('BIG-ORDERS').delete();
    // A recreated channel is a different channel, so existing subscribers must not switch to it.
    await channel.create({ glob: '/other' });
    for (const outcome of await ended) {
      assert.equal(outcome.status, 'rejected');
      assert.equal(outcome.reason.code, 'NOT_FOUND', String(outcome.reason));
    }
    await channel.delete();
    await assert.rejects(channel.delete(), { code: 'NOT_FOUND' });
    await assert.rejects(client.read({ channel: 'big-orders' }).next(), { code: 'NOT_FOUND' });
  }),
);

test(
  'channels survive log compaction, snapshot transfer, backup and restore',
  withReadyCluster({ args: ['--segment-bytes', '1MiB', '--max-events', '10'] }, async (cluster) => {
    const client = cluster.client();
    const kept = await client.channel('kept').create({ glob: '/kept/**', exclude: '/kept/not' });
    const [away, other] = await cluster.followers();
    assert.ok(away !== undefined && other !== undefined);
    await away.kill('SIGKILL');
    const madeBy = Number((await other.status())?.commitIndex);
    await until('the records are compacted', async () => {
      await client.append([{ namespace: '/filler', data: Buffer.alloc(512 * 1024) }]);
      const streams = await Promise.all(
        cluster.running.map(({ address }) => cluster.client({ hosts: address }).stream()),
      );
      return streams.every(({ beginIndex }) => beginIndex >= madeBy);
    });
    const { id } = await client.produce({ namespace: '/kept/this', data: '' });
    await client.produce({ namespace: '/kept/not', data: '' });

    const requireKept = async ({ address }: ClusterNode): Promise<void> => {
      const there = cluster.client({ hosts: address });
      assert.deepEqual(await there.channels(), [kept]);
      const ids: string[] = [];
      for await (const event of there.read({ channel: 'kept' })) ids.push(event.id);
      assert.deepEqual(ids, [id]);
    };
    away.start();
    await cluster.ready();
    await requireKept(away);
    const backup = join(cluster.dataDir, '..', 'backup');
    const backedUp = await cluster.command(away, ['backup', backup, '--json']);
    assert.equal(backedUp.code, 0, backedUp.stderr);
    assert.ok(JSON.parse(backedUp.stdout).firstIndex > madeBy, 'the channel is in the checkpoint of the backup');

    await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
    rmSync(cluster.dataDir, { recursive: true });
    const restored = await flotilla(['restore', backup, '-d', cluster.dataDir, '-A', '1']);
    assert.equal(restored.code, 0, restored.stderr);
    const node = cluster.node(1);
    node.start();
    await cluster.ready([node]);
    await requireKept(node);
    await node.kill('SIGKILL');
    node.start();
    await cluster.ready([node]);
    await requireKept(node);
  }),
);

test(
  'creating a channel above the limit is rejected until another one is deleted',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client();
    const names = Array.from({ length: LIMITS.channels }, (_, n) => `channel-${n}`);
    // Each call opens its own connection. On a slow machine, hundreds at once would exceed the connect timeout.
    while (names.length > 0) await Promise.all(names.splice(0, 16).map((name) => client.channel(name).create()));
    await assert.rejects(client.channel('more').create(), { code: 'LIMIT_REACHED', message: /256 channels/ });
    assert.equal((await client.channel('CHANNEL-7').create()).name, 'channel-7', 'an existing channel is not rejected');
    await client.channel('channel-7').delete();
    await client.channel('more').create();
    assert.equal((await client.channels()).length, LIMITS.channels);
  }),
);

test(
  'the CLI creates, shows, reads and deletes channels',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    const run = async (...args: string[]) => {
      const result = await flotilla(['-H', cluster.node(1).address, ...args]);
      assert.equal(result.code, 0, result.stderr);
      return result.stdout;
    };
    await run('produce', '-n', '/orders/1', '-d', 'one', '-d', 'two');
    await run('produce', '-n', '/other', '-d', 'three');
    const created = await run('channel', 'create', 'orders', '-n', '/orders/**');
    assert.equal(created, "channel  orders\nfilter   -n '/orders/**'\n");
    assert.equal(await run('channel', 'show', 'ORDERS'), created);
    assert.match(await run('consume', '--channel', 'orders', '--backwards', '-l', '1'), /\/orders\/1\ntwo\n$/);
    assert.equal(await run('channel', 'list'), "CHANNEL  FILTER\norders   -n '/orders/**'\n");
    const other = await flotilla(['-H', cluster.node(1).address, 'channel', 'create', 'orders']);
    assert.deepEqual([other.code, /ALREADY_EXISTS/.test(other.stderr)], [1, true], other.stderr);
    assert.equal(await run('channel', 'delete', 'orders'), 'Deleted channel orders\n');
    const gone = await flotilla(['-H', cluster.node(1).address, 'consume', '--channel', 'orders']);
    assert.match(gone.stderr, /^error: channel "orders" not found \(NOT_FOUND\)\n$/);
  }),
);
