/** Reads on the only running node, which has missed an acknowledged event. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import { defineEvents } from '../../../src/client/index.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const deposit = { namespace: '/accounts/ann' };

test(
  'reads and listings fail without a majority unless they accept stale data, and tails wait',
  withEmbeddedCluster({ nodes: 3 }, async (cluster) => {
    const stale = cluster.node(1);
    const client = cluster.client({ hosts: stale.address, timeoutMs: 3000 });
    const account = client.aggregate('/accounts/ann', 0, (count) => count + 1);
    await client.produce(deposit);
    assert.equal(await account.read(), 1);
    await stale.kill('SIGTERM');
    await cluster.client().produce(deposit);
    for (const number of [2, 3]) await cluster.node(number).kill('SIGTERM');
    stale.start();

    const reconnects: string[] = [];
    const tail = Array.fromAsync(
      client.read({ tail: true, last: 2, limit: 2, onReconnect: ({ code }) => reconnects.push(code) }),
    );
    await until('the node reports that it has no leader', () => reconnects.includes('NO_LEADER'));
    const get = async (path: string) =>
      (await fetch(`http://127.0.0.1:${stale.port + 1000}/v1/streams/default/${path}`)).status;
    const run = async (...args: string[]) => await cluster.command(stale, args);
    const noLeader = { code: 'NO_LEADER', message: /consistency "local"/ };
    const subscribe = async (options: object): Promise<{ op: string; code?: string }> => {
      const socket = new WebSocket(`ws://127.0.0.1:${stale.port + 1000}/v1/streams/default/socket`);
      await once(socket, 'open');
      socket.send(JSON.stringify({ op: 'subscribe', id: 'a', ...options }));
      const [message] = await once(socket, 'message');
      socket.close();
      return JSON.parse(String(message));
    };
    await Promise.all([
      subscribe({ consistency: 'confirmed' }).then(({ code }) => assert.equal(code, 'NO_LEADER')),
      run('consume').then(({ code, stdout, stderr }) => {
        assert.deepEqual([code === 0, stdout], [false, '']);
        assert.match(stderr, /consistency "local".*NO_LEADER/);
      }),
      assert.rejects(Array.fromAsync(client.read()), noLeader),
      assert.rejects(Array.fromAsync(client.typed(defineEvents({ '/accounts/{id}': {} })).read()), noLeader),
      assert.rejects(account.read(), noLeader),
      assert.rejects(account.load(), noLeader),
      assert.rejects(Array.fromAsync(client.namespaces()), noLeader),
      ...['events', 'namespaces', 'channels'].map(async (path) => assert.equal(await get(path), 503, path)),
    ]);

    const local = { consistency: 'local' } as const;
    assert.equal((await Array.fromAsync(client.read(local))).length, 1);
    assert.deepEqual([await account.read(local), (await account.load(local)).state], [1, 1]);
    assert.equal((await Array.fromAsync(client.namespaces(undefined, local)))[0]?.count, 1);
    assert.equal((await subscribe(local)).op, 'subscribed');
    for (const path of ['events', 'namespaces']) assert.equal(await get(`${path}?consistency=local`), 200);
    for (const name of ['export', 'namespaces', 'dump'])
      assert.match((await run(name, '--consistency', 'local')).stdout, /\/accounts\/ann/);

    cluster.node(2).start();
    assert.deepEqual([(await tail).length, await account.read()], [2, 2]);
  }),
);
