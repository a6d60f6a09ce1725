import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { afterEach, describe, it } from 'node:test';
import { type ClientOptions, WebSocket } from 'ws';
import { actorId, counter, FlotillaError, unrestricted } from '../../src/base/index.ts';
import type { Event } from '../../src/event/index.ts';
import type { EventUseCases, GroupUseCases, MemberRequest, Receipt } from '../../src/service/index.ts';
import { HttpApis } from '../support/clients/http-api.ts';
import { until } from '../support/until.ts';

const apis = new HttpApis();
afterEach(() => apis.close());

const eventAt = (at: number): Event => ({
  id: { counter: counter(at), actor: actorId(1) },
  ...{ namespace: '/a', timestampMs: 0, data: Buffer.from(`${at}`), parentId: undefined },
  ...{ type: undefined, contentType: undefined, metadata: undefined },
});
const id = eventAt(1).id;
const RECEIPT: Receipt = { firstId: id, lastId: id, count: 1, term: 1, logIndex: 1, incarnation: 'i', deadLetters: [] };

/** A fake read that sends `events` immediately, then waits until the caller disconnects. */
const readingOf =
  (events: readonly Event[]): EventUseCases['readInto'] =>
  async (_, __, sink, signal) => {
    await sink.send({ kind: 'started', incarnation: 'i', endId: id, confirmed: true });
    await sink.send({ kind: 'events', events });
    await sink.send({ kind: 'caught-up' });
    if (!signal.aborted) await once(signal, 'abort');
  };

class Caller {
  readonly heard: Record<string, unknown>[] = [];
  readonly socket: WebSocket;

  constructor(address: string, protocols: readonly string[] = [], options: ClientOptions = {}) {
    this.socket = new WebSocket(`ws://${address}/v1/streams/s/socket`, [...protocols], options);
    this.socket.on('message', (data) => this.heard.push(JSON.parse(String(data))));
  }

  async open(): Promise<this> {
    await once(this.socket, 'open');
    return this;
  }

  /** Sends a message, waits for a response with the given `op`, and returns all messages received since. */
  async ask(message: Record<string, unknown>, op: string): Promise<Record<string, unknown>[]> {
    const from = this.heard.length;
    this.socket.send(JSON.stringify(message));
    await until(`the response ${op} arrives`, () => this.heard.slice(from).some((each) => each['op'] === op));
    return this.heard.slice(from);
  }
}

describe('websocket', () => {
  it('publishes events, and delivers a subscription only as far as its credit allows', async () => {
    const append: EventUseCases['append'] = async () => RECEIPT;
    const address = await apis.serve({ events: { append, readInto: readingOf([1, 2, 3, 4, 5].map(eventAt)) } });
    const caller = await new Caller(address).open();
    const [published] = await caller.ask({ op: 'publish', ref: 'p', events: [{ namespace: '/a' }] }, 'published');
    assert.deepEqual([published?.['ref'], published?.['count']], ['p', 1]);
    const dataOf = (messages: readonly Record<string, unknown>[]): unknown =>
      messages.flatMap(({ op, events }) =>
        op === 'events' ? (events as { data: string }[]).map(({ data }) => data) : [],
      );
    assert.deepEqual(dataOf(await caller.ask({ op: 'subscribe', id: 't', credit: 2 }, 'events')), ['1', '2']);
    assert.deepEqual(dataOf(await caller.ask({ op: 'ack', id: 't', count: 1 }, 'events')), ['3']);
    assert.deepEqual(dataOf(await caller.ask({ op: 'ack', id: 't', count: 9 }, 'caught-up')), ['4', '5']);
    await caller.ask({ op: 'unsubscribe', id: 't' }, 'unsubscribed');
    assert.deepEqual(dataOf(await caller.ask({ op: 'subscribe', id: 't' }, 'caught-up')), ['1', '2', '3', '4', '5']);
    caller.socket.terminate();
    await until('the call has ended', () => apis.answered.some(([call]) => call.endsWith('/Socket')));
    assert.deepEqual(apis.defects, []);
  });

  it('joins a consumer group and regains credit for acknowledged deliveries', async () => {
    const asked: MemberRequest[] = [];
    const consume: GroupUseCases['consume'] = async (_, { receive, answer }) => {
      await receive(async (request) => {
        asked.push(request);
        const { join, settlement } = request;
        if (join !== undefined)
          await answer({ kind: 'deliveries', deliveries: [{ id: 7, attempt: 1, event: eventAt(1) }] });
        const outcome = settlement?.extended.length === 1 ? new FlotillaError('DELIVERY_EXPIRED', 'late') : undefined;
        if (settlement !== undefined) await answer({ kind: 'settled', requestId: settlement.requestId, outcome });
      });
    };
    const caller = await new Caller(await apis.serve({ groups: { consume } })).open();
    const [given] = await caller.ask(
      { op: 'subscribe', id: 'g', group: 'billing', consumerName: 'tab-1', credit: 3 },
      'deliveries',
    );
    assert.match(JSON.stringify(given), /"deliveryId":7,"attempt":1,"event":\{/);
    assert.deepEqual(await caller.ask({ op: 'ack', id: 'g', ref: 'a', acknowledge: [7] }, 'acked'), [
      { op: 'acked', id: 'g', ref: 'a' },
    ]);
    const [late] = await caller.ask({ op: 'ack', id: 'g', ref: 'b', extend: [7] }, 'error');
    assert.deepEqual([late?.['ref'], late?.['code']], ['b', 'DELIVERY_EXPIRED']);
    assert.deepEqual(
      asked.map(({ credit }) => credit),
      [3, 1, 0],
    );
    assert.equal(asked[0]?.join?.consumerName, 'tab-1');
  });

  it('handles the messages that precede a normal close, and grants no credit for them', async () => {
    let release = (): void => undefined;
    const held = new Promise<void>((resolve) => (release = resolve));
    let appended = 0;
    const append: EventUseCases['append'] = async () => {
      await held;
      appended++;
      return RECEIPT;
    };
    const asked: MemberRequest[] = [];
    const consume: GroupUseCases['consume'] = (_, { receive, answer }) =>
      receive(async (request) => {
        asked.push(request);
        await answer({ kind: 'settled', requestId: request.settlement?.requestId ?? '', outcome: undefined });
      });
    const caller = await new Caller(await apis.serve({ events: { append }, groups: { consume } })).open();
    await caller.ask({ op: 'subscribe', id: 'g', group: 'billing', credit: 3 }, 'acked');
    for (let at = 1; at <= 20; at++) {
      caller.socket.send(JSON.stringify({ op: 'publish', events: [{ namespace: '/a' }] }));
      caller.socket.send(JSON.stringify({ op: 'unknown' }));
      caller.socket.send(JSON.stringify({ op: 'ack', id: 'g', acknowledge: [at] }));
    }
    caller.socket.close(1000);
    await once(caller.socket, 'close');
    release();
    await until('the last acknowledgement is handled', () => asked.length === 21);
    assert.deepEqual([appended, asked.at(-1)?.credit, apis.defects], [20, 0, []]);
  });

  it('a server that stops replies to the message in progress, and closes every socket with 1001', async () => {
    const releases: (() => void)[] = [];
    const append: EventUseCases['append'] = () => new Promise((resolve) => releases.push(() => resolve(RECEIPT)));
    const address = await apis.serve({ events: { append } });
    const callers = await Promise.all([0, 1, 2].map(() => new Caller(address).open()));
    for (const [at, { socket }] of callers.slice(1).entries()) {
      socket.send(JSON.stringify({ op: 'publish', events: [{ namespace: '/a' }] }));
      await until('the append has begun', () => releases.length > at);
    }
    const codes = Promise.all(callers.map(async ({ socket }) => (await once(socket, 'close'))[0]));
    const stopped = apis.close();
    releases[0]?.();
    await stopped;
    assert.deepEqual(await codes, [1001, 1001, 1001]);
    assert.deepEqual(
      callers.map(({ heard }) => heard.map(({ op }) => op)),
      [[], ['published'], []],
    );
  });

  it('reports an invalid message and keeps the connection open', async () => {
    const caller = await new Caller(await apis.serve({ events: { readInto: readingOf([]) } })).open();
    await caller.ask({ op: 'subscribe', id: 't' }, 'caught-up');
    const refusals: readonly (readonly [Record<string, unknown>, RegExp])[] = [
      [{}, /^op: must be one of authenticate, subscribe/],
      [{ op: { toString: 1 }, id: [[]] }, /^op: must be one of authenticate, subscribe/],
      [{ op: 'subscribe' }, /^subscribe.id: is missing/],
      [{ op: 'subscribe', id: 't' }, /^id: already used by another/],
      [{ op: 'subscribe', id: 'u', group: 'g', glob: ['/a'] }, /^glob: a group/],
      [{ op: 'subscribe', id: 'u', consumerName: 'a' }, /^consumerName: requires a group/],
      [{ op: 'unsubscribe', id: 'u' }, /^id: subscription not found/],
      [{ op: 'ack', id: 't', acknowledge: [1] }, /^count: /],
      [{ op: 'publish', events: [1] }, /^events\[0\]: not a JSON object/],
      [{ op: 'publish', events: [{ namespace: 1 }] }, /^events\[0\]\.namespace: /],
    ];
    for (const [message, detail] of refusals) {
      const [refusal] = await caller.ask(message, 'error');
      assert.match(String(refusal?.['detail']), detail, JSON.stringify(message));
      assert.equal(refusal?.['code'], 'INVALID_ARGUMENT');
    }
    caller.socket.send(Buffer.from('{}'));
    await until('the binary message is rejected', () => /not as bytes/.test(String(caller.heard.at(-1)?.['detail'])));
  });

  it('authenticates a client in the handshake or with an authenticate message', async () => {
    const authenticate = (authorization: string | undefined) => {
      if (authorization === 'Bearer k') return unrestricted('k');
      throw new FlotillaError('UNAUTHENTICATED', 'who is it?');
    };
    const address = await apis.serve({ events: { readInto: readingOf([]) } }, authenticate);
    const refused = new Caller(address, ['flotilla', 'x']);
    const [error] = await once(refused.socket, 'error');
    assert.match(String(error), /401/);
    const known = await new Caller(address, ['flotilla', 'k']).open();
    assert.equal(known.socket.protocol, 'flotilla');
    await known.ask({ op: 'subscribe', id: 't' }, 'caught-up');
    const silent = await new Caller(address).open();
    assert.equal((await silent.ask({ op: 'subscribe', id: 't' }, 'error'))[0]?.['code'], 'UNAUTHENTICATED');
    assert.equal((await silent.ask({ op: 'authenticate', credential: 'x' }, 'error'))[0]?.['code'], 'UNAUTHENTICATED');
    await silent.ask({ op: 'authenticate', credential: 'k' }, 'authenticated');
    await silent.ask({ op: 'subscribe', id: 't' }, 'caught-up');
    assert.equal(apis.answered.filter(([, code]) => code === 'UNAUTHENTICATED').length, 3, 'rejections are reported');
    for (const caller of [known, silent]) {
      const [second] = await caller.ask({ op: 'authenticate', credential: 'k' }, 'error');
      assert.match(String(second?.['detail']), /this WebSocket is already authenticated/);
    }
  });

  it('unsubscribe completes while the read is waiting for flow-control credit', async () => {
    const readInto: EventUseCases['readInto'] = async (_, __, sink) => {
      for (let at = 1; ; at++) {
        for (let open = sink.whenOpen?.(); open !== undefined; open = sink.whenOpen?.()) await open;
        await sink.send({ kind: 'events', events: [eventAt(at)] });
      }
    };
    const caller = await new Caller(await apis.serve({ events: { readInto } })).open();
    await caller.ask({ op: 'subscribe', id: 't', credit: 1 }, 'events');
    await caller.ask({ op: 'unsubscribe', id: 't' }, 'unsubscribed');
  });

  it('rejects a cross-origin handshake unless the origin is allowed', async () => {
    const address = await apis.serve({}, undefined, ['https://shop.example']);
    for (const origin of ['https://evil.example', 'http://shop.example', 'https://shop.example.evil.example', 'null']) {
      const [error] = await once(new Caller(address, [], { origin }).socket, 'error');
      assert.match(String(error), /403/);
    }
    await new Caller(address, [], { origin: `http://${address}` }).open();
    await new Caller(address, [], { origin: 'https://shop.example' }).open();
  });

  it('does not queue unlimited pongs for a client that pings without reading', async () => {
    const caller = await new Caller(await apis.serve({})).open();
    const { socket } = caller;
    let pongs = 0;
    socket.on('pong', () => pongs++);
    socket.ping();
    await until('the pong arrives', () => pongs === 1);
    socket.pause();
    const flood = 100_000;
    for (let at = 0; at < flood; at++) socket.ping('x'.repeat(125));
    await until('the pings are sent', () => socket.bufferedAmount === 0);
    socket.resume();
    await caller.ask({}, 'error');
    assert.ok(pongs < flood, `${pongs} pongs`);
  });

  it('a connection reset does not crash the node, whether or not the client is authenticated', async () => {
    const authenticate = (authorization: string | undefined) => {
      if (authorization === undefined) return unrestricted('anybody');
      throw new FlotillaError('UNAUTHENTICATED', 'who is it?');
    };
    const { port, hostname } = new URL(`http://${await apis.serve({}, authenticate)}`);
    for (const header of ['authorization: Bearer x', 'accept: */*'])
      for (let at = 0; at < 50; at++) {
        const socket = connect(Number(port), hostname);
        await once(socket, 'connect');
        socket.write(
          `GET /v1/streams/s/socket HTTP/1.1\r\nhost: ${hostname}\r\n${header}\r\nconnection: upgrade\r\n` +
            'upgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n',
        );
        // An invalid WebSocket frame.
        if (at % 2 === 0) socket.write(Buffer.alloc(100, 0xff));
        if (at % 3 > 0) await new Promise((resolve) => setImmediate(resolve));
        socket.resetAndDestroy();
      }
    await until('all calls have ended', () => apis.answered.length >= 100);
  });
});
