import assert from 'node:assert/strict';
import { on, once } from 'node:events';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import type { Event, ReadOptions } from '../../../src/client/index.ts';
import { Receiver } from '../../support/clients/receiver.ts';
import { textsOf } from '../../support/in-memory.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { append, newEvent } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

const TIMES = ['2024-01-01', '1969-07-20', '1970-01-01', '2023-01-01', '1970-01-20'].map(
  (day) => `${day}T00:00:00.000Z`,
);
const ALL = [...TIMES, undefined];
const givenIn = async (events: AsyncIterable<Event>) =>
  (await Array.fromAsync(events)).map((event) => event.toJSON().occurredAt);

test(
  'occurrence times pass through every API and every copy',
  withEmbeddedCluster({ nodes: 1, args: ['--webhook-allow', '127.0.0.1'] }, async (cluster) => {
    const [client, node] = [cluster.client(), cluster.node(1)];
    const origin = `127.0.0.1:${node.port + 1000}`;
    const url = `http://${origin}/v1/streams/default/events`;
    const post = async (body: object, type: string): Promise<void> => {
      const response = await fetch(url, {
        method: 'POST',
        headers: { 'content-type': type },
        body: JSON.stringify(body),
      });
      assert.ok(response.ok, await response.text());
    };
    const get = async (query: string, accept: string) =>
      JSON.parse(await (await fetch(url + query, { headers: { accept } })).text());
    const run = async (...args: string[]): Promise<string> => {
      const { code, stdout, stderr } = await cluster.command(node, args);
      assert.equal(code, 0, stderr);
      return stdout;
    };
    await client.append([
      { namespace: '/a/0', data: '0', tags: ['t'], occurredAt: TIMES[0] },
      { namespace: '/gone', occurredAt: 0 },
    ]);
    await post({ namespace: '/a/1', data: '1', tags: ['t'], occurredAt: TIMES[1] }, 'application/json');
    const rpc = node.connect();
    await append(rpc, [newEvent({ namespace: '/a/2', data: Buffer.from('2'), occurredAt: '1970-01-01' })]).finally(() =>
      rpc.close(),
    );
    await post(
      { specversion: '1.0', id: '1', source: '/a/3', type: 'x', data: 3, time: TIMES[3] },
      'application/cloudevents+json',
    );
    await run('produce', '-n', '/a/4', '-d', '4', '--occurred-at', '1970-01-20');
    await client.produce({ namespace: '/a/5', data: '5' });
    await (await client.erase({ glob: '/gone' })).purged();
    for (const options of [{}, { glob: '/a/*' }, { latest: true }])
      assert.deepEqual(await givenIn(client.read(options)), ALL);

    await client.channel('tagged').create({ tags: ['t'] });
    const reads: [ReadOptions, string][] = [
      [{ occurredUntil: 0 }, '1'],
      [{ occurredSince: 0, occurredUntil: TIMES[0] }, '234'],
      [{ occurredSince: '1d' }, '5'],
      [{ occurredUntil: '7d', backwards: true, limit: 2 }, '43'],
      [{ occurredUntil: TIMES[3], last: 2 }, '24'],
      [{ occurredSince: TIMES[3], latest: true }, '035'],
      [{ occurredSince: TIMES[3], tail: true, limit: 2 }, '03'],
      [{ occurredSince: 0, glob: '/a/1' }, ''],
      [{ occurredSince: 0, tags: ['t'] }, '0'],
      [{ occurredUntil: 0, channel: 'tagged' }, '1'],
    ];
    for (const [options, expected] of reads)
      assert.equal((await textsOf(client.read(options))).join(''), expected, JSON.stringify(options));
    await assert.rejects(Array.fromAsync(client.read({ latest: true, occurredUntil: 0 })), /cannot be combined/);
    assert.throws(() => client.group('g', { occurredSince: 0 } as never), /not supported here/);

    assert.equal((await get('?occurredUntil=1969-08-01', 'application/x-ndjson')).occurredAt, TIMES[1]);
    const cloudEvents: { time: string }[] = await get('?occurredUntil=7d', 'application/cloudevents-batch+json');
    assert.deepEqual(
      cloudEvents.map(({ time }) => time),
      TIMES,
    );
    assert.equal(
      JSON.parse(await run('export', '--occurred-since', '1969-01-01', '--occurred-until', '0')).occurredAt,
      TIMES[1],
    );
    const socket = new WebSocket(`ws://${origin}/v1/streams/default/socket`);
    await once(socket, 'open');
    socket.send(JSON.stringify({ op: 'subscribe', id: 's', occurredUntil: '1970-01-01' }));
    for await (const [message] of on(socket, 'message')) {
      const { op, events } = JSON.parse(String(message));
      assert.notEqual(op, 'error', String(message));
      if (events === undefined) continue;
      assert.deepEqual(
        events.map(({ occurredAt }: { occurredAt: string }) => occurredAt),
        [TIMES[1]],
      );
      break;
    }
    socket.close();

    const backup = join(dirname(cluster.dataDir), 'backup');
    await run('backup', backup);
    await run('restore', backup, '--into', 'restored');
    assert.deepEqual(await givenIn(cluster.client({ stream: 'restored' }).read()), ALL);

    await client.setStream({ schemas: { '/jobs/*': { type: 'object' } }, deadLetters: true });
    await client.append([
      { namespace: '/jobs/1', data: {}, occurredAt: TIMES[0] },
      { namespace: '/jobs/1', data: {}, occurredAt: TIMES[1] },
      { namespace: '/jobs/1', data: {}, occurredAt: TIMES[2], delayMs: 1 },
      { namespace: '/jobs/1', data: [], occurredAt: TIMES[3] },
    ]);
    assert.deepEqual(await givenIn(client.read({ glob: '/$dead/**' })), [TIMES[3]]);
    const group = client.group('jobs', { glob: '/jobs/*' });
    const delivered: string[] = [];
    for await (const delivery of group.deliveries()) {
      await delivery.park('later');
      if (delivered.push(delivery.event.occurredAt.toISOString()) === 3) await group.replayParked();
      if (delivered.length === 6) break;
    }
    assert.deepEqual(delivered, [...TIMES.slice(0, 3), ...TIMES.slice(0, 3)]);
    const receiver = await Receiver.start();
    try {
      await client.webhook('hook').create({ url: receiver.url, glob: '/a/1', start: 'beginning' });
      await until('the webhook is called', () => receiver.requests.length > 0);
      assert.equal(JSON.parse(String(receiver.requests[0]?.body)).occurredAt, TIMES[1]);
    } finally {
      await receiver.stop();
    }
  }),
);
