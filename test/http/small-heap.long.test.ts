/** Sends the largest, deepest and widest JSON that fits into each input to a node with a small heap. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, test } from 'node:test';
import { WebSocket } from 'ws';
import { LIMITS } from '../../src/base/index.ts';
import { EVENT_TYPES } from '../../src/http/events/event-texts.ts';
import { NDJSON_TYPE } from '../../src/http/events/json-texts.ts';
import type { Schema } from '../../src/http/openapi/schema.ts';
import { MESSAGES } from '../../src/http/websocket/socket-session.ts';
import { bodiesWith, documentedRoutes } from '../support/clients/http-operations.ts';
import { Cluster } from '../support/processes/cluster.ts';

const cluster = await Cluster.plan({ nodes: 1 });
after(() => cluster.close());
const node = cluster.node(1);
node.program = ['--max-old-space-size=96', ...node.program];
await cluster.start();
const client = cluster.client();
await client.group('x', { glob: '/jobs/*' }).create();

const STREAM = '/v1/streams/default';
const ACK = `${STREAM}/groups/x/ack`;
const HOLE = '"HOLE"';

function nested(bytes: number, opening: string, closing: string): string {
  const depth = Math.floor((bytes - 1) / (opening.length + closing.length));
  return `${opening.repeat(depth)}0${closing.repeat(depth)}`;
}

function items(bytes: number, itemOf: (key: string) => string, limit = Infinity): string {
  const texts: string[] = [];
  for (let used = 2; texts.length < limit;) {
    const text = itemOf(texts.length.toString(36));
    used += text.length + 1;
    if (used > bytes) break;
    texts.push(text);
  }
  return texts.join();
}

/** The deepest and widest values of up to this size and this number of parts. */
function containersOf(bytes: number, limit = Infinity): string[] {
  return [
    nested(Math.min(bytes, 2 * limit), '[', ']'),
    nested(Math.min(bytes, 5 * limit), '{"":', '}'),
    `[${items(bytes, () => '1', limit)}]`,
    `[${items(bytes, (key) => `"/${key}"`, limit)}]`,
    `[${items(bytes, (key) => `{"${key}_":{}}`, limit / 3)}]`,
    `{${items(bytes, (key) => `"/${key}":""`, limit)}}`,
  ];
}

/** These are parsed wherever they stand. */
function parsedValuesOf(bytes: number): string[] {
  return [`"/${'a'.repeat(bytes - 3)}"`, ...containersOf(bytes, LIMITS.jsonValues - 100)];
}

/** These have so many parts that they are valid only as event data, if at all. */
function excessiveValuesOf(bytes: number): string[] {
  return [...containersOf(bytes), nested(bytes, '{"a":0,"b":', '}'), '['.repeat(bytes)];
}

/** Puts each parsed value into each place that takes its type, and each excessive one in place of the whole body. */
function bodiesOf(schema: Schema, bytes: number): string[] {
  const values = VALUES.get(bytes) ?? { parsed: parsedValuesOf(bytes), excessive: excessiveValuesOf(bytes) };
  VALUES.set(bytes, values);
  const placed = values.parsed.flatMap((value) => {
    const kind = { '"': 'string', '[': 'array' }[value.charAt(0)] ?? 'object';
    const isWanted = ({ type, parse }: Schema) => parse !== undefined || [type ?? kind].flat().includes(kind);
    return bodiesWith(HOLE, schema, isWanted).map((template) => template.replace(HOLE, value));
  });
  return [...placed, ...values.excessive];
}

const VALUES = new Map<number, { parsed: string[]; excessive: string[] }>();

/** Room for the rest of a body. */
const MARGIN = 256;
const EVENT_BYTES = LIMITS.httpEventBytes - MARGIN;
const EVENT_VALUES = excessiveValuesOf(EVENT_BYTES);

async function send(method: string, path: string, body: string, type = 'application/json'): Promise<string> {
  const what = `${method} ${path} ${body.slice(0, 100)}`;
  const request = { method, body, headers: { 'content-type': type } };
  const response = await fetch(`http://127.0.0.1:${node.port + 1000}${path}`, request).catch((error) =>
    assert.fail(`${what}: ${error.cause}`),
  );
  const answer = `${response.status} ${await response.text()}`;
  assert.match(answer.slice(0, 300), /^[24]/, `${what}: ${answer.slice(0, 300)}`);
  return answer;
}

async function pull(): Promise<number> {
  await client.produce({ namespace: '/jobs/1' });
  const answer = await send('POST', `${STREAM}/groups/x/pull`, '{"limit":1,"waitMs":20000}');
  return JSON.parse(answer.slice(4)).deliveries[0].deliveryId;
}

test('a response to a job gets the same answer as an append of its event', async () => {
  let id = await pull();
  for (const data of [...EVENT_VALUES, ...containersOf(1_000_000)]) {
    const event = `{"namespace":"/results/1","data":${data}}`;
    const appended = await send('POST', `${STREAM}/events`, event);
    const responded = await send('POST', ACK, `{"acknowledge":[${id}],"events":[${event}]}`);
    assert.equal(responded.slice(0, 3), appended.slice(0, 3).replace('201', '200'), responded);
    if (responded.startsWith('200')) id = await pull();
  }
  await send('POST', ACK, `{"acknowledge":[${id}]}`);
});

test('deep data is stored as written, and can be read in every format', async () => {
  const data = nested(1_000_000, '[', ']');
  const event = `{"namespace":"/deep","data":${data}}`;
  assert.match(await send('POST', `${STREAM}/events`, `[${event},${event},${event},${event}]`), /^201/);
  for (const accept of ['application/json', 'application/x-ndjson', 'application/cloudevents-batch+json']) {
    const response = await fetch(`http://127.0.0.1:${node.port + 1000}${STREAM}/events?glob=/deep`, {
      headers: { accept },
    });
    assert.equal((await response.text()).split(data).length, 5, accept);
  }
});

test('an append takes any value in any place, in every content type', async () => {
  const cloud = '"specversion":"1.0","id":"1","source":"/a","type":"t"';
  const parsed = parsedValuesOf(EVENT_BYTES);
  for (const type of EVENT_TYPES) {
    const [start, keys] = type.includes('cloudevents')
      ? [cloud, ['extension']]
      : ['"namespace":"/a"', ['metadata', 'tags']];
    const events = [
      ...EVENT_VALUES.flatMap((value) => [value, `{${start},"data":${value}}`]),
      ...parsed.flatMap((value) => keys.map((key) => `{${start},"${key}":${value}}`)),
    ];
    if (type !== NDJSON_TYPE) for (const event of events) await send('POST', `${STREAM}/events`, event, type);
    else await send('POST', `${STREAM}/events?atomic=false`, events.join('\n'), type);
  }
});

test('batches of small events with many tags or metadata keys fit, also several at once', async () => {
  const pairs = items(Infinity, (key) => `"${key}":""`, 60);
  const tags = items(Infinity, (key) => `"${key}"`, 128);
  for (const part of [`"metadata":{${pairs}}`, `"tags":[${tags}]`]) {
    const events = (bytes: number) => items(bytes - MARGIN, () => `{"namespace":"/a",${part}}`, LIMITS.httpBatchEvents);
    await send('POST', `${STREAM}/events`, `[${events(LIMITS.httpBatchBytes)}]`);
    const response = `{"acknowledge":[${await pull()}],"events":[${events(LIMITS.httpEventBytes)}]}`;
    await Promise.all([1, 2, 3, 4].map(() => send('POST', ACK, response)));
  }
});

test('every other route takes any value in any field', async () => {
  let sent = 0;
  for (const { method, path, operation } of documentedRoutes()) {
    if (method === 'GET' || path.endsWith('/events')) continue;
    const schema = operation.body?.['application/json'];
    // The other routes never read their bodies.
    if (schema === undefined && operation.query === undefined && method !== 'DELETE') continue;
    const target = path.replace('{stream}', schema === undefined ? 'absent' : 'default').replace(/\{\w+\}/g, 'x');
    const bodies = bodiesOf(schema ?? {}, target === ACK ? EVENT_BYTES : LIMITS.httpSettingsBytes - MARGIN);
    for (const body of schema === undefined ? bodies.slice(0, 2) : bodies) {
      await send(method, target, body);
      sent++;
    }
  }
  assert.ok(sent > 500, `${sent} requests`);
});

test('a WebSocket takes any value in any field of any message', async (context) => {
  const socket = new WebSocket(`ws://127.0.0.1:${node.port + 1000}${STREAM}/socket`);
  context.after(() => socket.terminate());
  await once(socket, 'open');
  const closed = once(socket, 'close').then(() => false);
  const handled = async (): Promise<boolean> => {
    socket.send('{"op":"unsubscribe","id":"/a/b"}');
    socket.send('{"ref":"last"}');
    return await new Promise((resolve) => {
      socket.removeAllListeners('message').on('message', (text) => /"ref":"last"/.test(`${text}`) && resolve(true));
    });
  };
  const bytes = LIMITS.socketMessageBytes - MARGIN;
  const messages = [
    ...Object.entries(MESSAGES).flatMap(([op, schema]) =>
      bodiesOf(schema, bytes).map((body) => body.replace(/^\{/, `{"op":"${op}",`)),
    ),
    ...excessiveValuesOf(bytes).map((data) => `{"op":"publish","events":[{"namespace":"/a","data":${data}}]}`),
  ];
  for (const message of messages) {
    socket.send(message);
    assert.ok(await Promise.race([handled(), closed]), message.slice(0, 100));
  }
});

test('the node is still ready', async () => {
  assert.equal((await fetch(`http://127.0.0.1:${node.port + 1000}/readyz`)).status, 200);
});
