/** Tests tags and queries in the APIs that do not use the TypeScript client. */
import assert from 'node:assert/strict';
import { on, once } from 'node:events';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import { proto } from '../../../src/codecs/index.ts';
import { Receiver } from '../../support/clients/receiver.ts';
import { readRequest } from '../../support/fakes/read-request.ts';
import { firstBatchId } from '../../support/ids.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { type ClusterNode, newEvent } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

type Shown = { readonly namespace: string; readonly tags?: readonly string[] | undefined };

const EVENTS = [
  { namespace: '/1', type: 'x', tags: ['b', 'a'] },
  { namespace: '/2', type: 'y', tags: ['a', 'é, 100%'] },
  { namespace: '/3' },
];
const QUERY = [{ tags: ['a'], types: ['x'] }, { globs: ['/3'] }];
const [FIRST, SECOND, THIRD] = ['/1 a|b', '/2 a|é, 100%', '/3 '];

const show = ({ namespace, tags = [] }: Shown): string => `${namespace} ${tags.join('|')}`;
const empty = <Message>({ decode }: { decode(bytes: Uint8Array): Message }): Message => decode(new Uint8Array(0));

function httpOf({ port }: ClusterNode, stream: string) {
  return async (path: string, body?: unknown, headers: Record<string, string> = {}) => {
    const response = await fetch(`http://127.0.0.1:${port + 1000}/v1/streams/${stream}${path}`, {
      method: body === undefined ? 'GET' : 'POST',
      headers: { 'content-type': 'application/json', ...headers },
      body: body === undefined ? null : JSON.stringify(body),
    });
    const text = await response.text();
    return { status: response.status, text, json: () => JSON.parse(text) };
  };
}

async function checkGrpc(node: ClusterNode, stream: string): Promise<void> {
  const rpc = node.connect();
  const append = (events: Partial<proto.NewEvent>[], ...conditions: Partial<proto.AppendCondition>[]) =>
    rpc.unary(
      'append',
      {
        ...empty(proto.AppendRequest),
        stream,
        events: events.map((event) => newEvent({ namespace: '/new', ...event })),
        conditions: conditions.map((terms) => ({ ...empty(proto.AppendCondition), ...terms })),
      },
      {},
    );
  const read = async (terms: Partial<proto.Filter>): Promise<string[]> => {
    const request = readRequest({ stream, filter: { ...empty(proto.Filter), ...terms } });
    const responses = await Array.fromAsync(rpc.serverStream('read', request, {}));
    return responses.flatMap(({ content }) => (content?.$case === 'events' ? content.value.events.map(show) : []));
  };
  try {
    const anyOf = QUERY.map((item) => ({ ...empty(proto.QueryItem), ...item }));
    await append(EVENTS, { anyOf });
    for (const terms of [{ anyOf }, { tags: ['a', 'b'] }, { types: ['y'] }])
      await assert.rejects(append([{}], terms), { code: 'CONDITION_FAILED' });
    await assert.rejects(append([{}, { tags: [''] }]), /events\[1\]\.tags\[0\]: a tag must not be empty/);
    await assert.rejects(append([{}], {}), { code: 'INVALID_ARGUMENT' });
    await assert.rejects(
      append([{}], { anyOf: [empty(proto.QueryItem)] }),
      /conditions\[0\]\.anyOf\[0\]: an item needs/,
    );
    await assert.rejects(read({ anyOf: [empty(proto.QueryItem)] }), /anyOf\[0\]: an item needs/);
    assert.deepEqual(await read({}), [FIRST, SECOND, THIRD]);
    assert.deepEqual(await read({ anyOf }), [FIRST, THIRD]);
  } finally {
    rpc.close();
  }
}

async function checkHttp(node: ClusterNode, stream: string): Promise<void> {
  const send = httpOf(node, stream);
  const read = async (query: string): Promise<string[]> => (await send(`/events?${query}`)).json().events.map(show);
  const appendIf = (terms: object) =>
    send('/events', { namespace: '/new' }, { 'append-condition': JSON.stringify(terms) });
  assert.equal((await send('/events', EVENTS)).status, 201);
  for (const terms of [{ anyOf: QUERY }, { tags: ['b'] }, { types: ['y'], after: firstBatchId(1) }])
    assert.equal((await appendIf(terms)).status, 412);
  for (const [refused, detail] of [
    [send('/events', [{ namespace: '/new' }, { namespace: '/new', tags: ['\t'] }]), /tags\[0\]: .*control character/],
    [send('/events', { namespace: '/new', tags: 'a' }), /tags: must be an array/],
    [appendIf({}), /specify 1 to 16, or types, tags or anyOf/],
    [appendIf({ anyOf: [{ tags: [] }] }), /anyOf\[0\]\.tags: must not be empty/],
    [appendIf({ globs: ['/none'], tags: [] }), /tags: must not be empty/],
    [send('/events?tag='), /a tag must not be empty/],
    [send('/events?anyOf=[{}]'), /anyOf\[0\]: an item needs/],
    [send('/events?anyOf=a'), /anyOf: expected JSON/],
    [send('/groups', { name: 'a', settings: { filter: { anyOf: [] } } }), /at least one item/],
  ] as const) {
    const { status, json } = await refused;
    assert.equal(status, 400, String(detail));
    assert.match(json().detail, detail);
  }
  assert.deepEqual(await read(''), [FIRST, SECOND, THIRD]);
  assert.deepEqual(await read('tag=a&tag=b'), [FIRST]);
  assert.deepEqual(await read(`tag=${encodeURIComponent('é, 100%')}`), [SECOND]);
  assert.equal('tags' in (await send(`/events/${firstBatchId(3)}`)).json(), false);

  const anyOf = encodeURIComponent(JSON.stringify(QUERY));
  const page = (await send(`/events?anyOf=${anyOf}&limit=1`)).json();
  assert.deepEqual([...page.events.map(show), ...(await read(page.next.split('?')[1]))], [FIRST, THIRD]);
  for (const accept of ['text/event-stream', 'application/x-ndjson'])
    assert.match((await send('/events?tag=b&limit=1', undefined, { accept })).text, /"tags":\["a","b"\]/);

  await send('/channels', { name: 'query', filter: { anyOf: QUERY } });
  assert.deepEqual(await read('channel=query'), [FIRST, THIRD]);
  const { filter } = (await send('/channels/query')).json();
  assert.equal(
    (await send('/groups', { name: 'query', settings: { filter: { anyOf: filter.anyOf, tags: ['b'] } } })).status,
    201,
  );
  const { deliveries } = (await send('/groups/query/pull', { waitMs: 10_000 })).json();
  assert.deepEqual(
    deliveries.map(({ event }: { event: Shown }) => show(event)),
    [FIRST],
  );
  assert.equal((await appendIf({ anyOf: QUERY, after: firstBatchId(3) })).status, 201);
}

async function checkWebSocket({ port }: ClusterNode, stream: string): Promise<void> {
  const socket = new WebSocket(`ws://127.0.0.1:${port + 1000}/v1/streams/${stream}/socket`);
  await once(socket, 'open');
  for (const message of [
    { op: 'subscribe', id: 'tag', tag: ['a', 'é, 100%'] },
    { op: 'subscribe', id: 'query', anyOf: QUERY },
    { op: 'subscribe', id: 'empty', tag: [] },
    { op: 'publish', ref: '1', events: EVENTS },
  ])
    socket.send(JSON.stringify(message));
  const received: string[] = [];
  for await (const [message] of on(socket, 'message')) {
    const { op, id, code, events = [] } = JSON.parse(message);
    if (op === 'error') received.push(`${id} ${code}`);
    if (received.push(...events.map((event: Shown) => `${id} ${show(event)}`)) >= 4) break;
  }
  socket.terminate();
  assert.deepEqual(received.sort(), ['empty INVALID_ARGUMENT', `query ${FIRST}`, `query ${THIRD}`, `tag ${SECOND}`]);
}

async function checkCloudEvents(node: ClusterNode, stream: string): Promise<void> {
  const send = httpOf(node, stream);
  const event = { specversion: '1.0', id: '1', source: '/2', type: 'y', flotillatags: 'a,é%2C 100%25' };
  const structured = { 'content-type': 'application/cloudevents+json' };
  const binary = Object.entries(event).map(([name, value]) => [`ce-${name}`, encodeURIComponent(value)]);
  await send('/events', event, structured);
  await send('/events', {}, Object.fromEntries(binary));
  const refused = await send('/events', { ...event, flotillatags: 'a,,b' }, structured);
  assert.match(refused.json().detail, /flotillatags\[1\]: a tag must not be empty/);
  assert.deepEqual((await send('/events')).json().events.map(show), [SECOND, SECOND]);
  const [first] = (await send('/events?tag=a', undefined, { accept: 'application/cloudevents-batch+json' })).json();
  assert.deepEqual(first, { ...event, flotillaid: first.flotillaid });
}

test(
  'tags and queries work in every API',
  withEmbeddedCluster({ nodes: 1, args: ['--webhook-allow', '127.0.0.1/32'] }, async (cluster, context) => {
    const client = cluster.client();
    const checks = { gRPC: checkGrpc, HTTP: checkHttp, WebSockets: checkWebSocket, CloudEvents: checkCloudEvents };
    for (const [name, check] of Object.entries(checks)) {
      await client.createStream(name);
      await context.test(`work with ${name}`, () => check(cluster.node(1), name));
    }

    await context.test('work with webhooks', async () => {
      const receiver = await Receiver.start();
      context.after(() => receiver.stop());
      const { url } = receiver;
      await client.webhook('json').create({ url, anyOf: [{ tags: ['b'] }, { glob: '/3' }], start: 'beginning' });
      await client.webhook('cloud').create({ url, format: 'cloudevents', tags: ['none'] });
      assert.deepEqual((await client.webhook('cloud').set({ tags: ['a'], types: ['y'] })).tags, ['a']);
      await client.append(EVENTS);
      await until('the events arrive', () => receiver.requests.length >= 3);
      const bodies = receiver.requests.map(({ body }) => JSON.parse(body));
      assert.deepEqual(bodies.map((body) => body.flotillatags ?? show(body)).sort(), [FIRST, THIRD, 'a,é%2C 100%25']);
    });
  }),
);
