/** Tests deeply nested JSON in every input that accepts JSON from a user. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { WebSocket } from 'ws';
import { LIMITS, stringifyJson } from '../../src/base/index.ts';
import { json } from '../../src/http/routes/route.ts';
import { open } from '../../src/node/embedded/store.ts';
import { JsonSchema } from '../../src/schema/index.ts';
import { bodiesWith, documentedRoutes } from '../support/clients/http-operations.ts';
import { freePort } from '../support/processes/free-ports.ts';

const arrays = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);
const objects = (depth: number): string => `${'{"not":'.repeat(depth)}true${'}'.repeat(depth)}`;
const DEEP = [arrays(30_000), objects(7000)];
const TOO_DEEP = /nested too deeply; the limit is 1000 levels/;

const dataDir = mkdtempSync(join(tmpdir(), 'flotilla-nested-'));
const httpPort = await freePort();
const store = await open({ dataDir, httpPort });
after(async () => {
  await store.close();
  rmSync(dataDir, { recursive: true });
});

const STREAM = '/v1/streams/default';

async function send(method: string, path: string, body: string, headers: Record<string, string> = {}): Promise<string> {
  const request = { method, body, headers: { 'content-type': 'application/json', ...headers } };
  const response = await fetch(`http://127.0.0.1:${httpPort}${path}`, request);
  return `${response.status} ${await response.text()}`;
}

test('a schema over the nesting limit is rejected with its name and the limit', async () => {
  for (const schema of [...DEEP, `{"const":${arrays(30_000)}}`, `{"const":${arrays(LIMITS.schemaNesting)}}`]) {
    const response = await send('PATCH', STREAM, `{"schemas":{"/a":${schema}}}`);
    assert.match(response, /^400 .*schemas\[\\"\/a\\"\]/);
    assert.match(response, TOO_DEEP);
    assert.throws(() => new JsonSchema(schema), TOO_DEEP);
    if (schema.startsWith('[')) continue;
    const changed = store.client.setStream({ schemas: { '/a': JSON.parse(schema) } });
    await assert.rejects(changed, { code: 'INVALID_ARGUMENT', message: TOO_DEEP });
  }
  const deepest = { '/deepest': JSON.parse(`{"const":${arrays(LIMITS.schemaNesting - 1)}}`) };
  const { settings } = await store.client.setStream({ schemas: deepest });
  assert.equal(JSON.stringify(settings.schemas), JSON.stringify(deepest));
});

test('a stored schema over the limit still validates, and can be shown', () => {
  const text = `{"type":"string","examples":${arrays(30_000)}}`;
  const schema = new JsonSchema(text, 'stored');
  assert.equal(schema.violation('text'), undefined);
  assert.notEqual(schema.violation(1), undefined);
  assert.equal(json(200, { schema: JSON.parse(text) }).body, `{"schema":${text}}\n`);
  const rest = { 'a"': [1, undefined, null, {}], absent: undefined, at: new Date(0), toJSON: 'é' };
  assert.equal(stringifyJson([rest, JSON.parse(text)], 2), `[${JSON.stringify(rest)},${text}]`);
});

test('no field of any request body causes an internal error', async () => {
  let sent = 0;
  for (const { method, path, operation } of documentedRoutes()) {
    const schema = operation.body?.['application/json'];
    const target = path.replace('{stream}', 'default').replace(/\{\w+\}/g, 'x');
    for (const body of schema === undefined ? [] : DEEP.flatMap((value) => bodiesWith(value, schema))) {
      assert.match(await send(method, target, body), /^[24]/, `${method} ${path} ${body.slice(0, 80)}`);
      sent++;
    }
  }
  assert.ok(sent > 100);
});

test('event data may have any depth, unless a schema applies to it', async () => {
  await store.client.setStream({ schemas: { '/checked': { items: { $ref: '#' } } } });
  const events = `${STREAM}/events`;
  const cloudEvent = '"specversion":"1.0","id":"1","source":"/plain","type":"t"';
  const asCloudEvent = { 'content-type': 'application/cloudevents+json' };
  for (const data of DEEP) {
    assert.match(await send('POST', events, `{"namespace":"/plain","data":${data}}`), /^20/);
    assert.match(await send('POST', events, `{"namespace":"/checked","data":${data}}`), /^422 .*more than 200 levels/);
    assert.match(await send('POST', events, `{${cloudEvent},"data":${data}}`, asCloudEvent), /^20/);
    assert.match(await send('POST', events, `{${cloudEvent},"extension":${data}}`, asCloudEvent), /^400/);
    assert.equal((await store.client.read({ glob: '/plain', backwards: true }).next()).value?.text(), data);
    await assert.rejects(async () => store.client.produce({ namespace: '/plain', data: JSON.parse(data) }), {
      code: 'INVALID_ARGUMENT',
      message: /nested too deeply/,
    });
  }
  for await (const event of store.client.read({ where: 'data.not.not=1' })) assert.fail(event.id);
  const condition = { 'append-condition': `{"globs":${arrays(3500)}}` };
  assert.match(await send('POST', events, '{"namespace":"/plain"}', condition), /^400/);
});

test('a WebSocket survives deeply nested messages', async (context) => {
  const socket = new WebSocket(`ws://127.0.0.1:${httpPort}${STREAM}/socket`);
  context.after(() => socket.close());
  await once(socket, 'open');
  const closed = once(socket, 'close').then(() => ['closed']);
  for (const value of DEEP)
    for (const message of [
      `{"op":${value}}`,
      `{"op":"publish","ref":"1","events":[${value}]}`,
      `{"op":"publish","ref":"1","events":[{"namespace":"/a","metadata":${value}}]}`,
      ...['glob', 'where', 'format', 'consistency'].map((key) => `{"op":"subscribe","id":"1","${key}":${value}}`),
    ]) {
      socket.send(message);
      const [response] = await Promise.race([once(socket, 'message'), closed]);
      assert.match(String(response), /INVALID_ARGUMENT/, message.slice(0, 60));
    }
});
