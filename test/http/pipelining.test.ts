/** Tests HTTP pipelining (RFC 9112, section 9.3.2). */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { afterEach, test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import type { EventUseCases } from '../../src/service/index.ts';
import { HttpApis } from '../support/clients/http-api.ts';
import { until } from '../support/until.ts';

const apis = new HttpApis();
afterEach(() => apis.close());

const TAIL = 'GET /v1/streams/s/events HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n';
const LIVE = 'GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n';
const WEBSOCKET =
  'GET /v1/streams/s/socket HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n' +
  'Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n';
const OFFER = 'GET /livez HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n';

interface Raw {
  readonly socket: Socket;
  readonly heard: () => string;
}

function send(address: string, text: string): Raw {
  const [host = '', port = ''] = address.split(':');
  const socket = connect(Number(port), host);
  let heard = '';
  socket.on('data', (bytes) => {
    heard += String(bytes);
  });
  socket.write(text);
  return { socket, heard: () => heard };
}

test('serves pipelined requests in order, and drops those queued behind an SSE read on disconnect', async () => {
  const readers: AbortSignal[] = [];
  const readInto: EventUseCases['readInto'] = async (_, __, ___, signal) => {
    readers.push(signal);
    if (!signal.aborted) await once(signal, 'abort');
  };
  const { socket, heard } = send(await apis.serve({ events: { readInto } }), `${LIVE}${LIVE}${TAIL}${TAIL}${LIVE}`);
  await until('the first two requests have responses', () => heard().split('{"live":true}').length === 3);
  await until('a read has started', () => readers.length > 0);
  socket.destroy();
  await until('all reads are aborted', () => readers.every(({ aborted }) => aborted));
  assert.equal(readers.length, 1);
});

test('an upgrade to a websocket with responses pending closes only that connection', async () => {
  const readInto: EventUseCases['readInto'] = async (_, __, ___, signal) => {
    if (!signal.aborted) await once(signal, 'abort');
  };
  const address = await apis.serve({ events: { readInto } });
  for (const before of [TAIL, LIVE]) {
    const { socket } = send(address, `${before}${WEBSOCKET}`);
    await once(socket, 'close');
  }
  const next = send(address, LIVE);
  await until('another connection is served', () => next.heard().includes('{"live":true}'));
  next.socket.destroy();
});

test('an offer of HTTP/2 is served in its turn, as the last request of its connection', async () => {
  const { socket, heard } = send(await apis.serve({}), `${LIVE}${OFFER}${LIVE}`);
  await once(socket, 'close');
  assert.deepEqual(heard().match(/^connection: .*/gim), ['Connection: keep-alive', 'Connection: close']);
  assert.equal(heard().split('{"live":true}').length, 3);
});

for (const header of ['Content-Length: 5', 'Transfer-Encoding: chunked'])
  test(`an upgrade to a websocket with ${header} is refused`, async () => {
    const address = await apis.serve({});
    const request = WEBSOCKET.replace('\r\n\r\n', `\r\n${header}\r\n\r\n`);
    for (const text of [request, request.replace('/socket', '/missing')]) {
      const { socket, heard } = send(address, text);
      await until('it has a response', () => heard() !== '');
      assert.match(heard(), /^HTTP\/1.1 4\d\d /);
      socket.destroy();
    }
  });

test('closes a connection that pipelines too many requests', async () => {
  const { socket, heard } = send(await apis.serve({}), TAIL.repeat(LIMITS.httpPipelinedRequests + 1));
  await once(socket, 'close');
  assert.equal(heard(), '');
});

test('limits pipelined requests across all connections, and frees the slots when they close', async () => {
  const readInto: EventUseCases['readInto'] = async (_, __, ___, signal) => {
    if (!signal.aborted) await once(signal, 'abort');
  };
  const address = await apis.serve({ events: { readInto } });
  const ahead = 64;
  const length = LIMITS.httpWaitingRequests / ahead + 1;
  const sockets = Array.from({ length }, () => send(address, TAIL.repeat(1 + ahead)).socket);
  await until('one connection is closed', () => sockets.some(({ destroyed }) => destroyed));
  for (const socket of sockets) socket.destroy();
  await until('pipelined requests are accepted again', async () => {
    const last = 'GET /livez HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n';
    const { socket, heard } = send(address, LIVE.repeat(2) + last);
    await once(socket, 'close');
    return heard().split('{"live":true}').length === 4;
  });
});
