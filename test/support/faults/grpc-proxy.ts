import { once } from 'node:events';
import { connect, constants, createServer, type Http2Session, type IncomingHttpHeaders } from 'node:http2';
import type { AddressInfo } from 'node:net';

export interface GrpcProxy extends Disposable {
  readonly address: string;
  /** Decides whether a new call hangs after its response headers. */
  stalls: (path: string) => boolean;
  /** Makes open calls hang. New calls work, as if a load balancer had stopped using a frozen node. */
  freeze(path?: RegExp): void;
}

/** Starts an HTTP/2 proxy to a loopback port. Like nginx, it answers pings itself. */
export async function startGrpcProxy(port: number): Promise<GrpcProxy> {
  const sessions: Http2Session[] = [];
  const calls: { readonly path: string; isFrozen: boolean }[] = [];
  const ignore = (): void => undefined;
  const server = createServer().on('session', (session) => sessions.push(session));
  server.on('stream', (client, headers) => {
    const path = headers[':path'] ?? '';
    const call = { path, isFrozen: proxy.stalls(path) };
    const node = connect(`http://127.0.0.1:${port}`).on('error', ignore);
    const upstream = node.request(headers).on('error', ignore);
    let trailers: IncomingHttpHeaders = {};
    const forwards = (): boolean => !call.isFrozen && !client.destroyed;
    calls.push(call);
    client.on('error', ignore).on('close', () => setImmediate(() => node.destroy()));
    client.on('data', (data) => upstream.write(data)).on('end', () => upstream.end());
    client.on('wantTrailers', () => client.sendTrailers(trailers));
    upstream.on('response', (response, flags) => {
      const endStream = (flags & constants.NGHTTP2_FLAG_END_STREAM) !== 0;
      if (!client.closed) client.respond(response, { endStream, waitForTrailers: !endStream });
    });
    upstream.on('trailers', (received) => {
      trailers = received;
    });
    upstream.on('data', (data) => forwards() && client.write(data)).on('end', () => forwards() && client.end());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const proxy: GrpcProxy = {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    stalls: () => false,
    freeze(pattern = /./) {
      for (const call of calls) call.isFrozen ||= pattern.test(call.path);
    },
    [Symbol.dispose]() {
      server.close();
      for (const session of sessions) session.destroy();
    },
  };
  return proxy;
}
