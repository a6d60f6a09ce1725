import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import type { FlotillaClient, ReadOptions } from '../../../src/client/index.ts';
import { outputOf } from '../../support/docs.ts';
import { readRequest } from '../../support/fakes/read-request.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

test(
  'non-durable events reach only the subscribers that match and may read them, and are not stored',
  withEmbeddedCluster({ nodes: 1, isSecure: true }, async (cluster) => {
    const { ca, identity } = cluster.key;
    const admin = cluster.client({ ca, identity });
    const grants = [{ actions: ['read', 'append'], namespaces: ['/a/**'] }] as const;
    const limited = cluster.client({ ca, apiKey: (await admin.access.createKey('part', grants)).secret });
    assert.equal(await admin.publish([{ namespace: '/a/0' }]), 0);

    let subscribed = 0;
    const receive = async (client: FlotillaClient, options: ReadOptions): Promise<string[]> => {
      const namespaces: string[] = [];
      for await (const { namespace } of client.tail({ ...options, onCaughtUp: () => void subscribed++ })) {
        if (namespace === '/a/end') break;
        namespaces.push(namespace);
      }
      return namespaces;
    };
    const received = Promise.all([
      receive(admin, { nonDurable: true }),
      receive(admin, { nonDurable: true, glob: ['/b/*', '/a/end'] }),
      receive(limited, { nonDurable: true }),
    ]);
    const durableOnly = receive(admin, {});
    await until('all tails have caught up', () => subscribed === 4);
    assert.equal(await admin.publish(['/a/1', '/b/1', '/a/end'].map((namespace) => ({ namespace }))), 1);
    assert.deepEqual(await received, [['/a/1', '/b/1'], ['/b/1'], ['/a/1']]);
    await admin.produce({ namespace: '/a/end' });
    assert.deepEqual(await durableOnly, []);
    assert.equal((await admin.stream()).events, 1);
    await assert.rejects(limited.publish([{ namespace: '/b/1' }]), { code: 'PERMISSION_DENIED' });
  }),
);

test(
  'a slow subscriber receives the newest events and the number of dropped ones',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const reader = cluster.node(1).connect();
    const heard: string[] = [];
    let dropped = 0;
    let isListening = false;
    let goOn = (): void => undefined;
    const held = new Promise<void>((resolve) => {
      goOn = resolve;
    });
    const leaving = new AbortController();
    const reading = reader
      .serverStream('read', readRequest({ tail: true, nonDurable: true }), { signal: leaving.signal })
      .receive(({ content }) => {
        if (content?.$case === 'caughtUp') isListening = true;
        if (content?.$case !== 'nonDurable') return undefined;
        heard.push(...content.value.events.map(({ namespace }) => namespace));
        dropped += content.value.dropped;
        return held;
      })
      .catch(({ code }) => code);
    await until('the reader has subscribed', () => isListening);
    const client = cluster.client();
    const data = Buffer.alloc(512 * 1024, 'x');
    const published = 64;
    for (let position = 1; position <= published; position++)
      await client.publish([{ namespace: `/${position}`, data }]);
    goOn();
    await until('the reader has caught up', () => heard.at(-1) === `/${published}`);
    leaving.abort();
    assert.equal(await reading, 'CANCELLED');
    reader.close();
    assert.ok(dropped > 0);
    assert.equal(heard.length + dropped, published);
  }),
);

test(
  'the CLI, SSE and WebSockets publish and receive non-durable events',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const node = cluster.node(1);
    const url = `127.0.0.1:${node.port + 1000}/v1/streams/default`;
    const post = async (body: unknown, headers: Record<string, string> = {}): Promise<readonly [number, string]> => {
      const response = await fetch(`http://${url}/events`, {
        method: 'POST',
        body: JSON.stringify(body),
        headers: { 'content-type': 'application/json', ...headers },
      });
      return [response.status, await response.text()];
    };
    const leaving = new AbortController();
    const stream = await fetch(`http://${url}/events`, {
      headers: { accept: 'text/event-stream' },
      signal: leaving.signal,
    });
    let text = '';
    const reading = (async () => {
      for await (const piece of stream.body ?? []) text += Buffer.from(piece).toString();
    })().catch(() => undefined);
    const socket = new WebSocket(`ws://${url}/socket`);
    const messages: unknown[] = [];
    socket.on('message', (message) => messages.push(JSON.parse(String(message))));
    socket.on('open', () => socket.send('{"op":"subscribe","id":"a","glob":["/a"]}'));
    await until('the websocket has caught up', () => messages.length === 2);
    const consuming = cluster.command(node, ['consume', '-t', '--non-durable', '--json', '-l', '1']);
    const event = { namespace: '/a', data: 'x', durable: false };
    await until('the subscribers receive an event', async () => {
      const { stdout } = await cluster.command(node, ['produce', '--non-durable', '-n', '/other', '-d', 'x']);
      assert.equal(stdout, 'Successfully produced 1 events to /other; nodes with subscribers: 1\n');
      return text.includes('/other');
    });

    assert.deepEqual(await post([event, event]), [200, '{"nodes":1}\n']);
    socket.send(JSON.stringify({ op: 'publish', ref: '7', events: [event] }));
    await until('all events are received', () => messages.length === 5 || text.split('"/a"').length === 4);
    await until('the response has arrived', () => messages.some((each) => JSON.stringify(each).includes('published')));
    await post({ namespace: '/stored' });
    assert.equal((await consuming).code, 0);
    leaving.abort();
    await reading;
    socket.terminate();
    assert.match(
      text,
      /\n\nevent: non-durable\ndata: {"durable":false,"namespace":"\/a","timestamp":"[^"]+","data":"x"}\n\n/,
    );
    assert.equal(/^id: /m.test(text.split('"/stored"')[0]?.split('\n\n').slice(0, -1).join('\n\n') ?? ''), false);

    assert.match(
      (await post([event, { namespace: '/a' }])).join(),
      /^400,.*durable: cannot mix durable and non-durable/,
    );
    assert.match((await post(event, { 'idempotency-key': 'k' })).join(), /^400,.*durable: append-condition/);
    assert.match((await post({ ...event, durable: 1 })).join(), /^400,.*events\[0\].durable: must be true or false/);
  }),
);

test(
  'the example in docs/guides/reading.md#non-durable-events runs as documented',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const output = await outputOf('guides/reading.md#non-durable-events', 'nonDurable', cluster.node(1));
    assert.deepEqual(output.split('\n').sort(), ['', 'false /cursors/ann { x: 3 }', 'nodes with subscribers: 1']);
  }),
);
