import { once } from 'node:events';
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerOptions,
  ServerResponse,
} from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import { isIPv6, type Socket } from 'node:net';
import { FlotillaError, LIMITS, messageOf } from '../../base/index.ts';
import { limitHandshakes, type ServerCertificates, type TrustedProxies } from '../../grpc-transport/server.ts';
import type { Logger } from '../../raft-group/index.ts';
import { consoleRoutes } from '../console/console-routes.ts';
import { apiRoutes } from '../routes/api-routes.ts';
import { json, type Route, type RouteResponse } from '../routes/route.ts';
import { acceptSocket } from '../websocket/json-socket.ts';
import { handleClientError } from './client-errors.ts';
import { type HttpConnectionOptions, HttpConnections } from './http-connections.ts';
import { Http2Diverter } from './http2-diverter.ts';
import { type Api, RequestHandler } from './request-handler.ts';
import { RequestScheduler } from './request-scheduler.ts';

/** Whether the node is ready to serve, with one sentence per reason if it is not. */
export interface Readiness {
  readonly ready: boolean;
  readonly reasons: readonly string[];
  /** Problems that need an operator's attention but do not affect readiness. */
  readonly warnings?: readonly string[];
}

export interface HttpServerOptions extends HttpConnectionOptions {
  /** Called for each /readyz request. With `joined`, a new node must also have copied its replicas. */
  readonly readiness: (probe: { readonly joined: boolean }) => Readiness;
  /** Called to serve /metrics. */
  readonly exposition: () => Promise<{ readonly contentType: string; readonly body: string }>;
  /** The TLS certificates. If absent, the server uses plain HTTP. */
  readonly certificates?: ServerCertificates | undefined;
  /** Set on a secured node whose TLS ends at a proxy. `onHttp2` takes over the connections that carry gRPC. */
  readonly proxy?: { readonly proxies: TrustedProxies; readonly onHttp2: (socket: Socket) => void } | undefined;
  /** Throws unless this header authorizes reading the metrics. If `peer` is given, the rejection is logged. */
  readonly requireMonitor?: ((authorization: string | undefined, peer?: string) => void) | undefined;
  /** The API under /v1. If absent, it is not served. */
  readonly api?: Api | undefined;
  /** Serves the web console at /. */
  readonly hasConsole?: boolean;
  /** The origins that may make cross-origin requests, such as https://shop.example. */
  readonly origins?: readonly string[];
  readonly logger: Logger;
}

/** How often Node.js checks for requests that take too long to arrive. */
const CHECK_INTERVAL_MS = 1_000;

/** The grace period for in-flight requests when the server closes. */
const CLOSE_GRACE_MS = 500;

/** Serves health checks, metrics and the API under /v1. */
export class HttpServer {
  readonly shares: HttpConnections['shares'];
  private readonly server: Server;
  private readonly logger: Logger;
  private readonly handler: RequestHandler;
  private readonly diverter: Http2Diverter | undefined;

  constructor(options: HttpServerOptions) {
    const { certificates, proxy, api, origins = [], logger } = options;
    this.logger = logger;
    const routes = [...healthRoutes(options), ...(api === undefined ? [] : apiRoutes(api.service))];
    if (options.hasConsole === true) routes.push(...consoleRoutes());
    const connections = new HttpConnections(options);
    this.shares = connections.shares;
    const handler = new RequestHandler({ routes, api, origins, logger, connections, proxies: proxy?.proxies });
    this.handler = handler;
    const scheduler = new RequestScheduler();
    this.server = boundedServer(certificates, (request, response) => {
      // After a declined upgrade, Node.js drops the rest of the chunk, so it cannot find the next request.
      if (request.headers.upgrade !== undefined) response.shouldKeepAlive = false;
      const sentAfterMs = handler.sentAfterMs(request.socket);
      scheduler.request(request, response, () => void handler.handle(request, response, sentAfterMs));
    });
    const connection = certificates === undefined ? 'connection' : 'secureConnection';
    this.diverter =
      proxy &&
      new Http2Diverter(this.server, (socket) => {
        connections.port.release(socket);
        proxy.onHttp2(socket);
      });
    connections.port.watch(this.server);
    this.server.on('upgrade', (request: IncomingMessage, socket: Socket, head: Buffer) => {
      // Node.js removes its error listener on upgrade, and an unhandled error would crash the process.
      socket.on('error', () => undefined);
      scheduler.upgrade(request, () => {
        const response = new ServerResponse(request);
        response.shouldKeepAlive = false;
        response.assignSocket(socket);
        response.once('finish', () => socket.destroySoon());
        void handler.handle(request, response, handler.sentAfterMs(socket), (unsent) =>
          acceptSocket(request, socket, head, unsent),
        );
      });
    });
    this.server.on(connection, (socket) => handler.connected(socket));
  }

  /**
   * Binds and returns the port. If `port` is 0, the OS chooses one. Rejects with a FlotillaError that suggests a fix.
   */
  async listen(host: string, port: number): Promise<number> {
    try {
      // `localhost` may resolve to ::1 first and bind only there. Clients that connect to localhost try both addresses.
      this.server.listen({ host: host === 'localhost' ? '127.0.0.1' : host, port });
      await once(this.server, 'listening');
    } catch (cause) {
      throw new FlotillaError('INVALID_ARGUMENT', listenErrorMessage(host, port, cause), { cause });
    }
    // A failed accept, such as when file descriptors run out, is logged and the node keeps running.
    this.server.on('error', (error) => this.logger.error({ error }, 'the HTTP server reported an error'));
    const address = this.server.address();
    return address !== null && typeof address === 'object' ? address.port : port;
  }

  /** Ends the in-flight requests whose credentials are no longer valid. Call after a revocation. */
  reauthenticate(): void {
    this.handler.reauthenticate();
  }

  /** Ends the in-flight calls of the selected gRPC methods, without waiting for their handlers. */
  interruptCalls(reason: string, isSelected: (path: string) => boolean): void {
    this.handler.interruptCalls(reason, isSelected);
  }

  /** Stops listening and gives in-flight requests half a second to finish. */
  async close(): Promise<void> {
    if (!this.server.listening) return;
    const closed = new Promise<void>((resolve) => this.server.close(() => resolve()));
    this.diverter?.close();
    this.server.closeIdleConnections();
    this.handler.closeWebSockets();
    const cut = setTimeout(() => {
      this.server.closeAllConnections();
      // `closeAllConnections` does not close upgraded WebSocket connections.
      this.handler.abortAll();
    }, CLOSE_GRACE_MS);
    await closed;
    clearTimeout(cut);
  }
}

/**
 * Any other request that offers an upgrade, as `curl --http2` does, is served as plain HTTP/1.1. A handshake has no
 * body, and Node.js would not pass the socket itself for a request whose body is still arriving.
 */
function isWebSocketHandshake({ headers }: IncomingMessage): boolean {
  const hasBody = headers['transfer-encoding'] !== undefined || Number(headers['content-length']) > 0;
  return headers.upgrade?.toLowerCase() === 'websocket' && !hasBody;
}

function boundedServer(certificates: ServerCertificates | undefined, handler: RequestListener): Server {
  const options = {
    maxHeaderSize: LIMITS.httpHeaderBytes,
    headersTimeout: LIMITS.httpHeadersTimeoutMs,
    // A streamed upload may last for days. Buffered bodies have a separate timeout.
    requestTimeout: 0,
    keepAliveTimeout: LIMITS.httpIdleMs,
    connectionsCheckingInterval: CHECK_INTERVAL_MS,
    shouldUpgradeCallback: isWebSocketHandshake,
  };
  const server =
    certificates === undefined ? createServer(options, handler) : secureServer(certificates, options, handler);
  // Node.js silently drops headers beyond this count. Their total size is limited instead.
  server.maxHeadersCount = 0;
  // Also disconnects a client that stops reading its response.
  server.timeout = LIMITS.httpIdleMs;
  // Send 100 Continue only if the route reads the body.
  server.on('checkContinue', handler);
  server.on('clientError', handleClientError);
  return server;
}

function secureServer(certificates: ServerCertificates, options: ServerOptions, handler: RequestListener): Server {
  const secure = { ...options, ...certificates.options, handshakeTimeout: LIMITS.tlsHandshakeMs };
  const server = createSecureServer(secure, handler);
  certificates.follow(server);
  limitHandshakes(server);
  return server;
}

function healthRoutes({ readiness, exposition, requireMonitor }: HttpServerOptions): Route[] {
  const metrics = oncePerIteration(exposition);
  const live = async (): Promise<RouteResponse> => json(200, { live: true });
  const mayMonitor = (authorization: string | undefined): boolean => {
    try {
      requireMonitor?.(authorization);
      return true;
    } catch (error) {
      if (error instanceof FlotillaError) return false;
      throw error;
    }
  };
  return [
    { method: 'GET', path: '/livez', isLiveness: true, run: live },
    { method: 'GET', path: '/healthz', isLiveness: true, run: live },
    {
      method: 'GET',
      path: '/readyz',
      run: async ({ headers, query }) => {
        const joined = query.has('joined') && query.get('joined') !== 'false';
        const { warnings = [], ...probed } = readiness({ joined });
        // Warnings contain stream names, so they require authorization.
        return readinessResponse({ ...probed, warnings: mayMonitor(headers.authorization) ? warnings : [] });
      },
    },
    {
      method: 'GET',
      path: '/metrics',
      run: async ({ headers, address }) => {
        requireMonitor?.(headers.authorization, address);
        return { status: 200, ...(await metrics()) };
      },
    },
  ];
}

/** Shares one result among all calls in an event loop iteration, because computing it takes milliseconds. */
function oncePerIteration<Result>(make: () => Promise<Result>): () => Promise<Result> {
  let made: Promise<Result> | undefined;
  return () => {
    if (made === undefined)
      setImmediate(() => {
        made = undefined;
      });
    made ??= make();
    return made;
  };
}

function readinessResponse({ ready, reasons, warnings = [] }: Readiness): RouteResponse {
  return json(ready ? 200 : 503, { ready, reasons, ...(warnings.length === 0 ? {} : { warnings }) });
}

const LISTEN_ERRORS: Readonly<Record<string, string>> = {
  EADDRINUSE: 'the port is in use; free it or choose another with --http-port (0 disables HTTP)',
  EACCES: 'permission denied; choose a port above 1023 with --http-port',
  EADDRNOTAVAIL: "this host doesn't have the address; check --host",
  ENOTFOUND: "this host doesn't have the address; check --host",
};

function listenErrorMessage(host: string, port: number, error: unknown): string {
  const code = error instanceof Error && 'code' in error ? String(error.code) : '';
  const why = LISTEN_ERRORS[code] ?? `${messageOf(error)}; check --host and --http-port`;
  return `can't serve HTTP on ${isIPv6(host) ? `[${host}]` : host}:${port}: ${why}`;
}
