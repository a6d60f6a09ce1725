import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { afterEach, describe, it } from 'node:test';
import * as v from 'valibot';
import {
  AssertionFailure,
  actorId,
  type Caller,
  counter,
  FlotillaError,
  LIMITS,
  unrestricted,
} from '../../src/base/index.ts';
import type { Event } from '../../src/event/index.ts';
import type { Api } from '../../src/http/index.ts';
import type { Schema } from '../../src/http/openapi/schema.ts';
import type { EventUseCases, NewBatch, ReadPart, Receipt } from '../../src/service/index.ts';
import { HttpApis } from '../support/clients/http-api.ts';
import { minimalBody, samplePath } from '../support/clients/http-operations.ts';
import { until } from '../support/until.ts';

const apis = new HttpApis();
afterEach(() => apis.close());

const id = { counter: counter(1), actor: actorId(1) };
const RECEIPT: Receipt = { firstId: id, lastId: id, count: 1, term: 1, logIndex: 1, incarnation: 'i', deadLetters: [] };

const EVENT: Event = {
  id,
  namespace: '/a',
  timestampMs: 0,
  data: Buffer.from('x'),
  parentId: undefined,
  type: undefined,
  contentType: undefined,
  metadata: undefined,
};

/** Starts a server and returns the URL of a stream's events. */
const serve = async (events: Partial<EventUseCases>, authenticate?: Api['authenticate']): Promise<string> =>
  `http://${await apis.serve({ events }, authenticate)}/v1/streams/s/events`;

const post = (url: string, body: string, headers: Record<string, string> = {}): Promise<Response> =>
  fetch(url, { method: 'POST', body, headers: { 'content-type': 'application/json', ...headers } });

/** A fake read that sends `parts`, then throws `error` if given, or else waits until the caller disconnects. */
const reading =
  (parts: readonly ReadPart[], error?: Error): EventUseCases['readInto'] =>
  async (_, __, sink, signal) => {
    for (const part of parts) await sink.send(part);
    if (error !== undefined) throw error;
    await once(signal, 'abort');
  };

const STARTED: ReadPart = { kind: 'started', incarnation: 'i', endId: id, confirmed: true };

const schemaOf = v.custom<Schema>((schema) => typeof schema === 'object');
const operationOf = v.object({
  operationId: v.string(),
  requestBody: v.optional(v.object({ content: v.record(v.string(), v.object({ schema: schemaOf })) })),
});
const openApi = v.object({
  openapi: v.literal('3.1.0'),
  paths: v.record(v.string(), v.record(v.string(), operationOf)),
});

describe('HTTP API', () => {
  it('returns errors as problem documents with an error code, and hides the details of internal errors', async () => {
    const failures: readonly (readonly [Error, number, string])[] = [
      [new FlotillaError('CONDITION_FAILED', 'event 1.1 breaks it'), 412, 'CONDITION_FAILED'],
      [new FlotillaError('NO_LEADER', 'try again'), 503, 'NO_LEADER'],
      [new AssertionFailure('secret'), 500, 'INTERNAL'],
    ];
    for (const [error, status, code] of failures) {
      const url = await serve({ append: () => Promise.reject(error) });
      const response = await post(url, '{"namespace":"/a"}');
      assert.deepEqual([response.status, response.headers.get('content-type')], [status, 'application/problem+json']);
      const problem = JSON.parse(await response.text());
      assert.deepEqual([problem.status, problem.code], [status, code]);
      assert.equal(problem.detail.includes('secret'), false);
      assert.equal(response.headers.get('retry-after'), code === 'NO_LEADER' ? '1' : null);
    }
    assert.equal(apis.defects.length, 1);
    assert.deepEqual(apis.answered.at(-1), ['/flotilla.v1.EventService/Append', 'INTERNAL']);
  });

  it('rejects an unauthenticated request before reading its body', async () => {
    const refused = () => {
      throw new FlotillaError('UNAUTHENTICATED', 'who is it?');
    };
    const { port } = new URL(await serve({}, refused));
    const socket = connect(Number(port), '127.0.0.1');
    socket.write('POST /v1/streams/s/events HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000\r\n\r\n');
    const [head] = await once(socket, 'data');
    assert.match(String(head), /^HTTP\/1\.1 401 [\s\S]*WWW-Authenticate: Bearer\r\n[\s\S]*Connection: close/);
    socket.destroy();
  });

  it('limits one principal to three quarters of the concurrent calls and still serves others', async () => {
    let reads = 0;
    const readInto: EventUseCases['readInto'] = async (_, __, ___, signal) => {
      reads++;
      await once(signal, 'abort');
    };
    const account = (name = ''): Caller => ({ ...unrestricted(name), account: { kind: 'key', name, fingerprint: '' } });
    const url = await serve({ readInto, append: async () => RECEIPT }, account);
    const enough = new AbortController();
    const asked = { headers: { authorization: 'flood' }, signal: enough.signal };
    const flood = Array.from({ length: 0.75 * LIMITS.httpCalls }, () => fetch(url, asked).catch(() => undefined));
    await until('all requests are in flight', () => reads === flood.length);
    assert.equal((await fetch(url, asked)).status, 429);
    assert.equal((await post(url, '{"namespace":"/a"}', { authorization: 'shop' })).status, 201);
    enough.abort();
    await Promise.all(flood);
  });

  it('stalled logins do not block authenticated calls', async () => {
    const authenticate = (authorization: string | undefined): Caller => {
      if (authorization === undefined) throw new FlotillaError('UNAUTHENTICATED', 'who is it?');
      return unrestricted(authorization);
    };
    const url = await serve({ append: async () => RECEIPT }, authenticate);
    const begin = async (): Promise<Socket> => {
      const socket = connect(Number(new URL(url).port), '127.0.0.1');
      const headers = 'Host: a\r\nContent-Type: application/json\r\nContent-Length: 9\r\nExpect: 100-continue';
      socket.write(`POST /v1/tokens HTTP/1.1\r\n${headers}\r\n\r\n`);
      const [head] = await once(socket, 'data');
      assert.match(String(head), /^HTTP\/1\.1 100 /);
      return socket;
    };
    const begun = await Promise.all(Array.from({ length: LIMITS.unauthenticatedCallsPerAddress }, begin));
    assert.equal((await post(new URL('/v1/tokens', url).href, '{}')).status, 429);
    assert.equal((await post(url, '{"namespace":"/a"}', { authorization: 'shop' })).status, 201);
    for (const socket of begun) socket.destroy();
  });

  it('a node on loopback accepts local Host headers and rejects external domains', async () => {
    const { port } = new URL(await serve({ readInto: reading([STARTED], new FlotillaError('NOT_FOUND', 'none')) }));
    const statusFor = async (host: string): Promise<string> => {
      const socket = connect(Number(port), '127.0.0.1');
      socket.write(`GET /v1/streams/s/events HTTP/1.1\r\nHost: ${host}\r\n\r\n`);
      const [head] = await once(socket, 'data');
      socket.destroy();
      return String(head).slice(9, 12);
    };
    for (const host of ['localhost:4000', '127.0.0.1', '[::1]:4000', 'node1:4000', 'a.localhost'])
      assert.equal(await statusFor(host), '404', host);
    for (const host of ['evil.example', 'evil.example:4000', 'localhost.evil.example', '127.0.0.1.evil.example'])
      assert.equal(await statusFor(host), '403', host);
  });

  it('maps events and conditions to a batch, with the idempotency key', async () => {
    const batches: NewBatch[] = [];
    const append = async (_: unknown, batch: NewBatch): Promise<Receipt> => {
      batches.push(batch);
      return RECEIPT;
    };
    const url = await serve({ append });
    const condition = { globs: ['/a', '/b,c'], after: '1.1' };
    const headers = { 'idempotency-key': 'k', 'append-condition': `${JSON.stringify(condition)}, {"globs":["/d"]}` };
    const lines = { 'content-type': 'application/x-ndjson', 'idempotency-key': 'other' };
    for (const response of [
      await post(url, '[{"namespace":"/a"},{"namespace":"/b","data":"x"}]', headers),
      await post(url, '{"namespace":"/a"}', headers),
      await post(url, '{"namespace":"/a"}\n\n{"namespace":"/b"}\n', lines),
    ])
      assert.equal(response.status, 201);
    const [first] = batches;
    const namespaces = batches.map(({ content }) =>
      content.kind === 'events' ? content.events.map(({ namespace }) => namespace) : [],
    );
    assert.deepEqual(namespaces, [['/a', '/b'], ['/a'], ['/a', '/b']]);
    assert.deepEqual(first?.conditions, [
      { globs: ['/a', '/b,c'], after: id },
      { globs: ['/d'], usesStreamHistory: true },
    ]);
    assert.deepEqual(
      batches.map(({ idempotencyKey }) => idempotencyKey),
      ['k', 'k', 'other'],
    );
  });

  it('an idempotency key is UTF-8, unless the stream has stored its bytes as Latin-1', async () => {
    const keys: unknown[] = [];
    const url = await serve({
      findReceipt: async (_, { idempotencyKey }) => (idempotencyKey === 'used-Ã¼' ? RECEIPT : undefined),
      append: async (_, { idempotencyKey }) => {
        keys.push(idempotencyKey);
        return RECEIPT;
      },
    });
    for (const key of ['new-Ã¼', 'used-Ã¼']) await post(url, '{"namespace":"/a"}', { 'idempotency-key': key });
    assert.deepEqual(keys, ['new-ü', 'used-Ã¼']);
  });

  it('the error for an invalid request names the offending field', async () => {
    const contradiction = new FlotillaError('INVALID_ARGUMENT', 'until_ms: a tail has no end');
    const url = await serve({ append: async () => RECEIPT, readInto: reading([], contradiction) });
    const refusals: readonly (readonly [string, Promise<Response>, RegExp])[] = [
      ['a form body', post(url, 'a=b', { 'content-type': 'application/x-www-form-urlencoded' }), /content-type/],
      ['invalid JSON', post(url, '[{},nothing]'), /events\[1\]: not JSON/],
      [
        'a password without quotes',
        post(new URL('/v1/tokens', url).href, '{"user":"ann","password":hunter2}'),
        /not JSON: Unexpected token 'h'$/,
      ],
      ['an unknown key', post(url, '[{"namespace":"/a"},{"nmespace":"/a"}]'), /events\[1\].*nmespace/],
      [
        'an invalid condition',
        post(url, '{}', { 'append-condition': '{"glop":["/a"]}' }),
        /append-condition\[0\]: "glop" is unknown; valid keys: glob/,
      ],
      ['an unknown parameter', fetch(`${url}?limt=1`), /limt.*limit/],
      ['a number out of range', fetch(`${url}?limit=1001`), /limit.*1000/],
      ['an invalid boolean', fetch(`${url}?backwards=maybe`), /backwards.*true or false/],
      ['an invalid time', fetch(`${url}?since=yesterday`), /since.*yesterday/],
      [
        'conflicting parameters',
        fetch(`${url}?until=1h`, { headers: { accept: 'text/event-stream' } }),
        /^until: a tail/,
      ],
      ['a repeated parameter', fetch(`${url}?limit=1&limit=2`), /limit.*2 times/],
    ];
    for (const [what, answer, detail] of refusals) {
      const response = await answer;
      assert.equal(response.status, 400, what);
      assert.match(JSON.parse(await response.text()).detail, detail, what);
    }
  });

  it('enforces the batch limits and releases the memory of rejected bodies', async () => {
    const url = await serve({ append: async () => RECEIPT });
    const large = JSON.stringify(Array.from({ length: 3 }, () => ({ namespace: '/a', data: 'x'.repeat(2 ** 20) })));
    const refused = `${large.slice(0, -1)},{"namespace":1}]`;
    // In total, send more than the memory budget shared by all request bodies.
    for (let sent = 0; sent < 1.2 * LIMITS.httpBodiesBytes; sent += refused.length)
      assert.equal((await post(url, refused)).status, 400);
    assert.equal((await post(url, large)).status, 201);
    assert.equal((await post(url, `[${large},${large}]`)).status, 413);
    const many = JSON.stringify(Array.from({ length: LIMITS.httpBatchEvents + 1 }, () => ({ namespace: '/a' })));
    assert.match(await (await post(url, many)).text(), /exceeds the limit of 8192/);
  });

  it('closes the connection on a failure mid-response, so that a partial page does not look complete', async () => {
    const lost = new FlotillaError('NO_LEADER', 'try again');
    const url = await serve({ readInto: reading([STARTED, { kind: 'events', events: [EVENT] }], lost) });
    for (const accept of ['application/json', 'application/x-ndjson', 'text/event-stream']) {
      const response = await fetch(url, { headers: { accept, 'accept-encoding': 'identity' } });
      assert.equal(response.status, 200);
      let text = '';
      const received = async (): Promise<void> => {
        for await (const piece of response.body ?? []) text += Buffer.from(piece).toString();
      };
      await assert.rejects(received(), accept);
      assert.match(text, /"namespace":"\/a"/);
    }
    assert.deepEqual(apis.answered.at(-1), ['/flotilla.v1.EventService/Read', 'NO_LEADER']);
  });

  it('cancels a read when the client disconnects', async () => {
    const calls = new EventEmitter();
    const ended = once(calls, 'end');
    const readInto: EventUseCases['readInto'] = async (...call) => {
      await reading([STARTED])(...call);
      calls.emit('end');
    };
    const leaving = new AbortController();
    const headers = { accept: 'text/event-stream' };
    await fetch(await serve({ readInto }), { headers, signal: leaving.signal });
    leaving.abort();
    await ended;
  });

  it('applies backpressure to a read if the client stops receiving', async () => {
    const events = [{ ...EVENT, data: Buffer.alloc(2 ** 20, 'x') }];
    const reads = new EventEmitter();
    const held = once(reads, 'held');
    let sent = 0;
    const readInto: EventUseCases['readInto'] = async (_, __, sink) => {
      for (; sent < 50; sent++) {
        const taken = sink.send({ kind: 'events', events });
        if (taken !== undefined) reads.emit('held');
        await taken;
      }
      reads.emit('held');
    };
    const { port } = new URL(await serve({ readInto }));
    const socket = connect(Number(port), '127.0.0.1');
    socket.write('GET /v1/streams/s/events HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
    await held;
    // Allow for the operating system's socket buffers.
    assert.ok(sent < 20, `${sent} MiB`);
    socket.resume();
    await once(socket, 'end');
    assert.equal(sent, 50);
  });

  it('every operation in the OpenAPI document exists and rejects a caller without permissions', async () => {
    const authenticate = () => ({ principal: 'nobody', permissions: [] });
    const url = `http://${await apis.serve({}, authenticate)}`;
    const { paths } = v.parse(openApi, await (await fetch(new URL('/v1/openapi.json', url))).json());
    const operations = Object.entries(paths).flatMap(([path, methods]) =>
      Object.entries(methods).map(([method, operation]) => ({ ...operation, path, method: method.toUpperCase() })),
    );
    assert.ok(operations.length >= 27, `${operations.length} operations`);
    assert.equal(new Set(operations.map(({ operationId }) => operationId)).size, operations.length);
    for (const { path, method, operationId, requestBody } of operations) {
      const [type, { schema }] = Object.entries(requestBody?.content ?? {})[0] ?? ['', { schema: {} }];
      const init = type === '' ? {} : { headers: { 'content-type': type }, body: JSON.stringify(minimalBody(schema)) };
      const response = await fetch(new URL(samplePath(path), url), { method, ...init });
      assert.deepEqual([response.status, response.headers.get('allow')], [403, null], operationId);
      await response.text();
    }
  });

  it('limits concurrent calls but still serves health probes', async () => {
    const url = await serve({ readInto: reading([STARTED, { kind: 'events', events: [EVENT] }]) });
    const leaving = new AbortController();
    const { signal } = leaving;
    const ask = (accept: string): Promise<Response> => fetch(url, { headers: { accept }, signal });
    const lines = 'application/x-ndjson';
    await Promise.all(Array.from({ length: LIMITS.httpCalls }, () => ask(lines)));
    assert.equal((await ask(lines)).status, 429);
    assert.equal((await ask('text/event-stream')).status, 200, 'SSE requests have a separate limit');
    assert.equal((await fetch(new URL('/readyz', url))).status, 200);
    leaving.abort();
  });
});

describe('an append condition with a non-ASCII namespace', () => {
  for (const [encoding, name] of [
    ['utf8', '/users/josé'],
    ['utf8', '/users/山田😀'],
    ['latin1', '/users/josé'],
  ] as const) {
    it(`applies to ${name} when sent as ${encoding}`, async () => {
      const batches: NewBatch[] = [];
      const url = await serve({
        append: async (_, batch) => {
          batches.push(batch);
          return RECEIPT;
        },
      });
      const header = Buffer.from(JSON.stringify({ globs: [name] }), encoding).toString('latin1');
      await post(url, JSON.stringify({ namespace: name }), { 'append-condition': header });
      assert.deepEqual(batches[0]?.conditions?.[0]?.globs, [name]);
    });
  }
});

it('warns if an encoded comma in ce-flotillatags could be part of a tag', async () => {
  const url = await serve({ append: async () => RECEIPT });
  const required = { 'ce-specversion': '1.0', 'ce-id': '1', 'ce-source': '/e', 'ce-type': 't' };
  const warningFor = async (tags: string): Promise<string | null> => {
    const response = await post(url, '{}', { ...required, 'ce-flotillatags': tags });
    assert.equal(response.status, 201);
    return response.headers.get('warning');
  };
  for (const tags of ['a%2Cb', 'a%2c%20b']) assert.match(String(await warningFor(tags)), /read as a separator/);
  for (const tags of ['a,b', 'a%252Cb', 'a:1%2Cb', 'a%3A1%2Cb', 'a%252Cb%2Cc'])
    assert.equal(await warningFor(tags), null);
});
