import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, Server, type Socket } from 'node:net';
import { afterEach, describe, it } from 'node:test';
import { FlotillaError, LIMITS } from '../../src/base/index.ts';
import { HttpServer, type HttpServerOptions } from '../../src/http/index.ts';

const open: HttpServer[] = [];
const logged: string[] = [];
const note = (_fields: Record<string, unknown>, message: string): void => {
  logged.push(message);
};
const logger = { debug: note, info: note, warn: note, error: note };

const CONNECTIONS = 200;

async function start(options: Partial<HttpServerOptions> = {}): Promise<number> {
  const server = new HttpServer({
    readiness: () => ({ ready: true, reasons: [] }),
    exposition: async () => ({ contentType: 'text/plain; version=0.0.4', body: 'flotilla_up 1\n' }),
    logger,
    ...options,
  });
  open.push(server);
  return server.listen('127.0.0.1', 0);
}

afterEach(async () => {
  await Promise.all(open.splice(0).map((server) => server.close()));
  logged.length = 0;
});

const get = (port: number, path: string, init: RequestInit = {}) => fetch(`http://127.0.0.1:${port}${path}`, init);

/** Sends raw bytes and returns everything received until the server closes the connection. */
async function raw(port: number, bytes: string): Promise<string> {
  const socket = connect(port, '127.0.0.1');
  socket.on('error', () => undefined);
  socket.write(bytes);
  return received(socket);
}

async function received(socket: Socket): Promise<string> {
  let text = '';
  socket.setEncoding('utf8');
  socket.on('data', (part: string) => {
    text += part;
  });
  // once() would reject on a connection reset, which should count as a close.
  await new Promise((resolve) => socket.on('close', resolve));
  return text;
}

describe('HTTP server', () => {
  it('/readyz shows warnings only to callers that may read the metrics', async () => {
    const requireMonitor = (authorization: string | undefined): void => {
      if (authorization !== 'Bearer good') throw new FlotillaError('UNAUTHENTICATED', 'no key');
    };
    const health = { ready: true, reasons: [], warnings: ['no leader is known of these streams: secret'] };
    const port = await start({ readiness: () => health, requireMonitor });
    const { warnings: _, ...probed } = health;
    assert.deepEqual(await (await get(port, '/readyz')).json(), probed);
    const headers = { authorization: 'Bearer good' };
    assert.deepEqual(await (await get(port, '/readyz', { headers })).json(), health);
  });

  it('/livez and /healthz return 200 even if the node is not ready', async () => {
    const port = await start({ readiness: () => ({ ready: false, reasons: ['No leader is known.'] }) });
    for (const path of ['/livez', '/healthz', '/livez?verbose']) {
      const response = await get(port, path);
      assert.deepEqual([response.status, await response.json()], [200, { live: true }]);
    }
  });

  it('/readyz reports the current readiness of the node and the reasons', async () => {
    let reasons = ['No leader is known.', 'The node is stopping.'];
    const port = await start({ readiness: () => ({ ready: reasons.length === 0, reasons }) });
    const before = await get(port, '/readyz');
    assert.deepEqual([before.status, await before.json()], [503, { ready: false, reasons }]);
    reasons = [];
    const later = await get(port, '/readyz');
    assert.deepEqual([later.status, await later.json()], [200, { ready: true, reasons: [] }]);
    assert.equal(later.headers.get('cache-control'), 'no-store');
  });

  it('/readyz requires a complete first copy only with the parameter joined', async () => {
    const port = await start({ readiness: ({ joined }) => ({ ready: !joined, reasons: [] }) });
    const expected = { '': 200, '?verbose': 200, '?joined=false': 200, '?joined': 503, '?joined=true': 503 };
    for (const [query, status] of Object.entries(expected))
      assert.equal((await get(port, `/readyz${query}`)).status, status, query);
  });

  it('/metrics returns the output and content type of the registry', async () => {
    const response = await get(await start(), '/metrics');
    assert.deepEqual([response.status, await response.text()], [200, 'flotilla_up 1\n']);
    assert.equal(response.headers.get('content-type'), 'text/plain; version=0.0.4');
  });

  it('HEAD returns the headers of GET without a body', async () => {
    const port = await start();
    for (const path of ['/livez', '/readyz', '/metrics']) {
      const response = await get(port, path, { method: 'HEAD' });
      assert.deepEqual([response.status, await response.text()], [200, '']);
      assert.ok(Number(response.headers.get('content-length')) > 0);
    }
  });

  it('unknown paths return 404', async () => {
    const port = await start();
    for (const path of [
      '/',
      '/metrics/',
      '/Metrics',
      '/%6detrics',
      '/..%2fmetrics',
      '/constructor',
      '/__proto__',
      '//livez',
    ]) {
      const response = await get(port, path);
      assert.equal(response.status, 404, path);
      assert.match(await response.text(), /\/metrics/);
    }
  });

  it('unsupported methods return 405 and list the allowed ones', async () => {
    const port = await start();
    for (const method of ['POST', 'PUT', 'DELETE', 'OPTIONS']) {
      const response = await get(port, '/metrics', { method });
      assert.deepEqual([response.status, response.headers.get('allow')], [405, 'GET, HEAD']);
      const { detail } = JSON.parse(await response.text());
      assert.match(detail, /GET, HEAD/);
    }
  });

  it('responds without reading the request body, then closes the connection', async () => {
    const port = await start();
    const answer = await raw(port, 'POST /metrics HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000000\r\n\r\nsome');
    assert.match(answer, /^HTTP\/1\.1 405 /);
    assert.match(answer, /^Connection: close\r$/m);
    const expecting = await raw(
      port,
      'GET /livez HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 10\r\n\r\n',
    );
    assert.match(expecting, /^HTTP\/1\.1 200 /);
    const chunked = await raw(
      port,
      'GET /livez HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n',
    );
    assert.match(chunked, /^HTTP\/1\.1 200 /);
  });

  it('rejects oversized or malformed headers and keeps serving', async () => {
    const port = await start();
    assert.match(
      await raw(port, `GET /livez HTTP/1.1\r\nHost: a\r\nX: ${'x'.repeat(LIMITS.httpHeaderBytes)}\r\n\r\n`),
      /^HTTP\/1\.1 431 /,
    );
    assert.match(await raw(port, 'BOO\r\n\r\n'), /^HTTP\/1\.1 400 /);
    assert.match(await raw(port, 'GET /livez HTTP/1.1\r\n\r\n'), /^HTTP\/1\.1 400 /);
    assert.equal((await get(port, '/livez')).status, 200);
  });

  it('an oversized URL or header gets a problem that names the limit', async () => {
    const port = await start();
    const large = 'x'.repeat(LIMITS.httpHeaderBytes);
    for (const response of [await get(port, `/v1/${large}`), await get(port, '/livez', { headers: { large } })]) {
      assert.deepEqual([response.status, response.headers.get('content-type')], [431, 'application/problem+json']);
      const { code, status, detail } = JSON.parse(await response.text());
      assert.deepEqual([code, status], ['MESSAGE_TOO_LARGE', 431]);
      assert.match(detail, new RegExp(`limit of ${LIMITS.httpHeaderBytes} bytes`));
    }
  });

  it('other unreadable requests get the default responses of Node.js', async () => {
    const port = await start({ exposition: () => new Promise(() => undefined) });
    const chunked = 'GET /metrics HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n';
    assert.equal(await raw(port, 'BOO\r\n\r\n'), 'HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n');
    assert.match(
      await raw(port, `${chunked}1;${'x'.repeat(20_000)}\r\n`),
      /^HTTP\/1\.1 413 .*\r\nConnection: close\r\n\r\n$/,
    );
  });

  it('a failing callback is logged and returns 500 without a stack trace', async () => {
    const port = await start({
      exposition: async () => {
        throw new Error('secret detail');
      },
    });
    const response = await get(port, '/metrics');
    assert.equal(response.status, 500);
    assert.doesNotMatch(await response.text(), /secret|at /);
    assert.deepEqual(logged, ['an HTTP request failed']);
  });

  it('above the connection limit, closes the longest idle connection and serves the new one', async () => {
    const port = await start({ connections: CONNECTIONS });
    const sockets: Socket[] = [];
    for (let at = 0; at < CONNECTIONS; at++) {
      const socket = connect(port, '127.0.0.1');
      await once(socket, 'connect');
      // Each connection stays open without finishing its headers.
      socket.on('error', () => undefined).write('GET /livez HTTP/1.1\r\nX: ');
      sockets.push(socket);
    }
    const [first, second] = sockets;
    assert.ok(first !== undefined && second !== undefined);
    const gone = received(first);
    assert.match(await raw(port, 'GET /readyz HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n'), /^HTTP\/1\.1 200 /);
    assert.equal(await gone, '');
    second.write('y\r\nHost: a\r\nConnection: close\r\n\r\n');
    assert.match(await received(second), /^HTTP\/1\.1 200 /);
    for (const socket of sockets) socket.destroy();
  });

  it('a flood of slow headers neither blocks probes nor evicts an in-flight request', async () => {
    let answer: () => void = () => undefined;
    const asked = new Promise<void>((resolve) => {
      answer = resolve;
    });
    let arrived: () => void = () => undefined;
    const inFlight = new Promise<void>((resolve) => {
      arrived = resolve;
    });
    const port = await start({
      connections: CONNECTIONS,
      exposition: async () => {
        arrived();
        await asked;
        return { contentType: 'text/plain', body: 'figures\n' };
      },
    });
    const scrape = raw(port, 'GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
    await inFlight;
    const flood: Socket[] = [];
    const more = (): void => {
      const socket = connect(port, '127.0.0.1', () => socket.write('GET /livez HTTP/1.1\r\nX: '));
      socket.on('error', () => undefined).on('close', () => flooding && more());
      flood.push(socket);
    };
    let flooding = true;
    for (let at = 0; at < 2 * CONNECTIONS; at++) more();
    for (let probe = 0; probe < 20; probe++) {
      assert.match(
        await raw(port, 'GET /readyz HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n'),
        /^HTTP\/1\.1 200 /,
        `probe ${probe}`,
      );
    }
    flooding = false;
    answer();
    assert.match(await scrape, /^HTTP\/1\.1 200 [\s\S]*figures\n$/);
    for (const socket of flood) socket.destroy();
  });

  it('the error for a port in use names the port and suggests --http-port', async () => {
    const port = await start();
    const second = new HttpServer({
      readiness: () => ({ ready: true, reasons: [] }),
      exposition: async () => ({ contentType: '', body: '' }),
      logger,
    });
    await assert.rejects(second.listen('127.0.0.1', port), (error: unknown) => {
      assert.ok(error instanceof FlotillaError);
      assert.match(error.message, new RegExp(`127\\.0\\.0\\.1:${port}.*in use.*--http-port`));
      return true;
    });
    await second.close();
  });

  it('the error for an unavailable address names the address and suggests --host', async (context) => {
    context.mock.method(Server.prototype, 'listen', function (this: Server) {
      setImmediate(() => this.emit('error', Object.assign(new Error('not available'), { code: 'EADDRNOTAVAIL' })));
      return this;
    });
    const server = new HttpServer({
      readiness: () => ({ ready: true, reasons: [] }),
      exposition: async () => ({ contentType: '', body: '' }),
      logger,
    });
    await assert.rejects(server.listen('127.0.0.7', 0), /127\.0\.0\.7.*--host/);
  });

  it('close() does not wait for clients that keep their connections open', { timeout: 60_000 }, async () => {
    const port = await start();
    const idle = connect(port, '127.0.0.1');
    await once(idle, 'connect');
    const slow = connect(port, '127.0.0.1');
    slow.write('GET /livez HTTP/1.1\r\n');
    await once(slow, 'connect');
    // After this reply, the server has read the partial request. Closing a socket with unread data would reset it.
    await get(port, '/livez');
    const closed = Promise.all([once(idle, 'close'), once(slow, 'close')]);
    idle.resume();
    slow.resume();
    // Neither client ever ends its connection.
    await open[0]?.close();
    await closed;
    await assert.rejects(get(port, '/livez'));
  });
});
