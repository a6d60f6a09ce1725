import {
  constants,
  type Http2Server,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import { status as GrpcStatus, type Metadata } from '@grpc/grpc-js';
import { CallScheduler } from '../async/index.ts';
import {
  type ByteBudget,
  type Caller,
  CallLimit,
  callerGone,
  FlotillaError,
  invalidArgument,
  LIMITS,
  present,
  UNAUTHENTICATED_CALLER,
} from '../base/index.ts';
import { isCompression, proto } from '../codecs/index.ts';
import { CallExpiries } from './call-expiries.ts';
import { CallerBudgets, type ConnectionBudgets } from './caller-budgets.ts';
import { CLIENT_ID_HEADER, clientIdIn } from './client-id.ts';
import { CLIENT_VERSION_HEADER, rejectionOfClient } from './client-version.ts';
import { CLUSTER_HEADER, foreignCluster } from './cluster-pin.ts';
import type { UnsentResponses } from './flow-control.ts';
import { type CallKind, type ConnectionBudgetOptions, GrpcConnections } from './grpc-connections.ts';
import { type StreamListener, takeStreamListener } from './grpc-internals/index.ts';
import { type InboundMethod, InboundStream } from './inbound-stream.ts';
import type { PortConnection } from './port-connections.ts';
import {
  type Credentials,
  hasClusterKey,
  type OnCallCompleted,
  type OnConnected,
  type ServerSecurity,
  UNPROTECTED,
} from './server-security.ts';
import { rejectStream, resetStream } from './status.ts';
import { RENEWS_HEADER } from './token-source.ts';
import type { TrustedProxies } from './trusted-proxies.ts';

const COMPRESSION_HEADER = 'grpc-encoding';

/**
 * Passes the id of a call's inbound stream through grpc-js, which exposes only metadata. A value sent by the caller is
 * overwritten.
 */
const STREAM_HEADER = 'flotilla-inbound-stream';

/** The minimum interval between the pings that refresh a connection's `sentAfterMs`. */
const PING_MS = 100;

const HEALTH_CHECK = '/grpc.health.v1.Health/Check';
/** Methods that count against a different connection share than the rest of their service. */
const SPECIAL_SHARES: ReadonlyMap<string, 'probe' | 'forwarded'> = new Map([
  // Nodes call GetStatus on each other, and operators need it most when a node is at its connection limit.
  ['/flotilla.v1.ClusterService/GetStatus', 'probe'],
  [`/${proto.PeerServiceDefinition.fullName}/Relay`, 'forwarded'],
]);

interface Connection {
  readonly socket: PortConnection;
  readonly budgets: ConnectionBudgets;
  readonly hasClusterKey: boolean;
  /** Unset on a TLS connection, whose headers come from the client even if a proxy relays its bytes. */
  readonly proxies: TrustedProxies | undefined;
  /**
   * A lower bound on when the data arriving now was sent. A partition or a pause of this process can delay data for a
   * long time. However, it was sent after the connection opened, because a caller waits for the server's settings. It
   * was also sent after the last acknowledged ping, because a connection preserves order.
   */
  sentAfterMs: number;
  isPinged: boolean;
  /** Whether `onConnected` has been called. */
  isReported: boolean;
}

/** Applies the limits of a connection to calls that are carried inside another call. */
export interface Nesting {
  /** The memory budget for the caller's requests. */
  readonly inbound: ByteBudget;
  /** Counts a call until the returned function is called. Throws TOO_MANY_REQUESTS. */
  begin(): () => void;
  /** Runs a step when the event loop has time, because a lost connection can end thousands of calls at once. */
  paced(step: () => void): void;
  /** Runs `listener` once the server waits for its calls to end. Returns a function to unsubscribe. */
  onClosing(listener: () => void): () => void;
}

interface InboundOptions extends ConnectionBudgetOptions {
  /** Returns the node's cluster id, once it has one. */
  readonly clusterId?: (() => string | undefined) | undefined;
  /** Default: no authentication. */
  readonly security?: Pick<ServerSecurity, 'authenticate'> | undefined;
  readonly proxies?: TrustedProxies | undefined;
  /** See `RpcServerOptions`. */
  readonly metered?: ((caller: Caller) => Caller) | undefined;
  /** Notified of calls that are rejected before they reach a handler. */
  readonly onAnswered?: OnCallCompleted | undefined;
  readonly onConnected?: OnConnected | undefined;
}

/** Authenticates all inbound calls and applies their call and memory limits. See docs/reference/limits.md. */
export class Inbound {
  readonly grpcConnections: GrpcConnections;
  private readonly methods = new Map<string, InboundMethod>();
  private readonly streams = new Map<string, InboundStream>();
  private readonly budgets = new CallerBudgets();
  private readonly connections = new WeakMap<ServerHttp2Session, Connection>();
  private readonly scheduler = new CallScheduler();
  /** Separate limits, so that client calls never close a peer's connection or cause a health check to be rejected. */
  private readonly calls: Readonly<Record<CallKind, CallLimit<ServerHttp2Session>>> = {
    client: new CallLimit(LIMITS.calls),
    peer: new CallLimit(LIMITS.calls),
    probe: new CallLimit(LIMITS.calls / 4),
  };
  private readonly clusterId: () => string | undefined;
  private readonly security: Pick<ServerSecurity, 'authenticate'>;
  private readonly proxies: TrustedProxies | undefined;
  private readonly metered: (caller: Caller) => Caller;
  private readonly onAnswered: OnCallCompleted | undefined;
  private readonly onConnected: OnConnected | undefined;
  private readonly expiries = new CallExpiries((stream) => this.reauthenticateCall(stream));
  private readonly closingListeners = new Set<() => void>();
  private isClosing = false;
  private lastStream = 0;

  constructor({
    clusterId = () => undefined,
    security = UNPROTECTED,
    metered = (caller) => caller,
    proxies,
    onAnswered,
    onConnected,
    ...budget
  }: InboundOptions) {
    this.grpcConnections = new GrpcConnections(budget);
    this.clusterId = clusterId;
    this.security = security;
    this.proxies = proxies;
    this.metered = metered;
    this.onAnswered = onAnswered;
    this.onConnected = onConnected;
  }

  add(path: string, method: InboundMethod): void {
    this.methods.set(path, method);
  }

  /** Replaces the grpc-js stream listener on `server`, and passes it an {@link InboundStream} for each call. */
  intercept(server: Http2Server): void {
    const handle = takeStreamListener(server);
    server.on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
      // There is no other error listener while the stream is queued.
      stream.on('error', () => undefined);
      const session = stream.session as ServerHttp2Session | undefined;
      // The event is emitted asynchronously, so the connection may already be closed.
      if (session === undefined || !this.mayBegin(stream, session, String(headers[':path']))) return;
      this.scheduler.run(session, () => {
        // The caller may have cancelled it while it was queued.
        if (stream.destroyed) return;
        if (this.connections.get(session)?.proxies !== undefined && !isGrpc(headers)) requireHttp1(stream);
        else this.onStream(stream, session, headers, handle);
      });
    });
    server.on('session', (session) => this.onSession(session));
  }

  /** Ends the streaming calls whose credentials are no longer valid. */
  reauthenticate(): void {
    for (const stream of this.streams.values()) this.reauthenticateCall(stream);
  }

  interruptCalls(reason: string, isSelected: (path: string) => boolean): void {
    for (const stream of this.streams.values()) if (isSelected(stream.path)) stream.interrupt(reason);
  }

  /** Returns a `performance.now()` time before which nothing on this call was sent. */
  sentAfterMs(metadata: Metadata): number {
    const stream = this.streamOf(metadata);
    if (stream?.session !== undefined) this.ping(stream.session);
    return stream?.sentAfterMs ?? Number.NEGATIVE_INFINITY;
  }

  /** Looks up a call's stream by its metadata. Returns undefined if the stream has closed. */
  streamOf(metadata: Metadata): InboundStream | undefined {
    return this.streams.get(String(metadata.get(STREAM_HEADER)[0]));
  }

  /** Returns the budget for unsent responses that the call shares with its caller's other calls on the connection. */
  unsentOf(metadata: Metadata): UnsentResponses {
    return this.streamOf(metadata)?.unsent ?? this.budgets.node.unsent;
  }

  /** Returns the limits for calls multiplexed over a gRPC stream. Throws CANCELLED if that stream has ended. */
  nestingIn(metadata: Metadata): Nesting {
    const { session, caller, budget } = this.streamOf(metadata) ?? {};
    const connection = session && this.connections.get(session);
    if (!session || !caller || !budget || !connection) throw callerGone();
    const begin = (): (() => void) => {
      if (session.destroyed) throw callerGone();
      const budgets = connection.budgets.begin(caller);
      if (budgets === undefined) throw tooManyCalls(caller.principal);
      const end = (): void => {
        budgets.ended();
        this.calls.client.end(session);
      };
      if (this.calls.client.begin(session)) return end;
      end();
      throw tooManyCalls('this connection');
    };
    const onClosing: Nesting['onClosing'] = (listener) => {
      if (this.isClosing) listener();
      else this.closingListeners.add(listener);
      return () => void this.closingListeners.delete(listener);
    };
    return { inbound: budget, begin, onClosing, paced: (step) => this.scheduler.enqueue(session, step) };
  }

  announceClosing(): void {
    this.isClosing = true;
    for (const listener of this.closingListeners) listener();
  }

  private onSession(session: ServerHttp2Session): void {
    session.setLocalWindowSize(LIMITS.flowControlWindowBytes);
    const budgets = this.budgets.connected(session.socket.remoteAddress ?? '');
    session.once('close', () => {
      for (const calls of Object.values(this.calls)) calls.closed(session);
      budgets.close();
    });
    this.connections.set(session, {
      socket: this.grpcConnections.port.of(session.socket),
      budgets,
      hasClusterKey: hasClusterKey(session),
      proxies: session.encrypted === true ? undefined : this.proxies,
      sentAfterMs: performance.now(),
      isPinged: false,
      isReported: false,
    });
  }

  private kindOf(path: string, session: ServerHttp2Session): CallKind {
    if (path === HEALTH_CHECK) return 'probe';
    if (this.methods.get(path)?.admits !== 'nodes') return 'client';
    return this.security === UNPROTECTED || this.connections.get(session)?.hasClusterKey === true ? 'peer' : 'client';
  }

  private mayBegin(stream: ServerHttp2Stream, session: ServerHttp2Session, path: string): boolean {
    const calls = this.calls[this.kindOf(path, session)];
    stream.once('close', () => calls.end(session));
    if (calls.begin(session)) return true;
    // Defer the reset until the connection has finished processing the frames that opened the stream.
    setImmediate(() => resetStream(stream, constants.NGHTTP2_REFUSED_STREAM));
    return false;
  }

  private onStream(
    stream: ServerHttp2Stream,
    session: ServerHttp2Session,
    headers: IncomingHttpHeaders,
    handle: StreamListener,
  ): void {
    const path = String(headers[':path']);
    const method = this.methods.get(path);
    const encoding = String(headers[COMPRESSION_HEADER] ?? 'identity');
    const compression = isCompression(encoding) ? encoding : undefined;
    const outdated = rejectionOfCaller(method, headers);
    // An outdated client may call a method that no longer exists, and would blame the node for that.
    if (method === undefined && outdated !== undefined) {
      rejectStream(stream, outdated);
      return;
    }
    if (method === undefined || (compression === undefined && encoding !== 'identity')) {
      rejectUnsupported(stream, path, method === undefined ? undefined : encoding);
      return;
    }
    const connection = present(this.connections.get(session), 'received a stream for an unknown HTTP/2 session');
    const credentials = { authorization: headers.authorization, hasClusterKey: connection.hasClusterKey };
    const peer = peerOf(session, connection, headers);
    let caller: Caller = UNAUTHENTICATED_CALLER;
    try {
      connection.proxies?.requireTls(headers);
      caller = this.callerOf(credentials, method, { address: peer, ...clientIdIn(headers[CLIENT_ID_HEADER]) });
      // After authentication, so that the audit log names the account of the outdated program.
      if (outdated !== undefined) throw outdated;
      const kind = SPECIAL_SHARES.get(path) ?? this.kindOf(path, session);
      stream.once('close', this.grpcConnections.admit(connection.socket, kind, caller));
    } catch (error) {
      const code = error instanceof FlotillaError ? error.code : 'INTERNAL';
      this.onAnswered?.(path, { caller, peer }, code);
      rejectStream(stream, error);
      return;
    }
    const clusterId = this.clusterId();
    const wanted = headers[CLUSTER_HEADER];
    if (clusterId !== undefined && wanted !== undefined && wanted !== clusterId) {
      rejectStream(stream, foreignCluster('this node belongs to', clusterId, String(wanted)));
      return;
    }
    if (method.admits !== 'nodes') this.reportConnection(session, connection, caller);
    const budgets = connection.budgets.begin(caller);
    if (budgets === undefined) {
      rejectStream(stream, tooManyCalls(caller.principal));
      return;
    }
    const { sentAfterMs } = connection;
    const inbound = new InboundStream({
      stream,
      path,
      caller,
      peer,
      credentials,
      compression,
      budgets,
      scheduler: this.scheduler,
      connection: session,
      sentAfterMs,
      clusterId,
      ...method,
    });
    this.track(inbound, stream, headers, budgets.ended);
    handle(inbound, headers);
  }

  /** Registers an accepted call until its stream closes, and prepares its headers for grpc-js. */
  private track(
    inbound: InboundStream,
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    ended: () => void,
  ): void {
    const id = String(++this.lastStream);
    this.streams.set(id, inbound);
    this.expiries.watch(inbound, headers[RENEWS_HEADER]);
    const late =
      inbound.caller === UNAUTHENTICATED_CALLER
        ? setTimeout(() => inbound.close(constants.NGHTTP2_CANCEL), LIMITS.logInMs)
        : undefined;
    stream.once('close', () => {
      this.streams.delete(id);
      ended();
      this.expiries.forget(inbound);
      clearTimeout(late);
    });
    // Hide the compression from grpc-js, because messages are decompressed elsewhere with a size limit.
    delete headers[COMPRESSION_HEADER];
    headers[STREAM_HEADER] = id;
  }

  private reportConnection(session: ServerHttp2Session, connection: Connection, caller: Caller): void {
    if (connection.isReported || caller === UNAUTHENTICATED_CALLER) return;
    connection.isReported = true;
    const onClosed = this.onConnected?.(caller);
    if (onClosed !== undefined) session.once('close', onClosed);
  }

  private reauthenticateCall(stream: InboundStream): void {
    stream.reauthenticate((credentials) => this.security.authenticate(credentials));
  }

  /** Throws UNAUTHENTICATED, or PERMISSION_DENIED if a client calls a method that is restricted to nodes. */
  private callerOf(
    credentials: Credentials,
    { admits }: InboundMethod,
    source: Pick<Caller, 'address' | 'clientId'>,
  ): Caller {
    const { authorization, hasClusterKey } = credentials;
    const isProtected = this.security !== UNPROTECTED;
    if (isProtected && admits === 'everybody' && authorization === undefined && !hasClusterKey)
      return UNAUTHENTICATED_CALLER;
    const caller = this.metered({ ...source, ...this.security.authenticate(credentials) });
    if (admits !== 'nodes' || hasClusterKey || !isProtected) return caller;
    throw new FlotillaError('PERMISSION_DENIED', 'this method is restricted to nodes that have the cluster key');
  }

  /** Refreshes `sentAfterMs`, so that it stays recent on a long-lived connection. */
  private ping(session: ServerHttp2Session): void {
    const connection = this.connections.get(session);
    const nowMs = performance.now();
    if (connection === undefined || connection.isPinged || session.closed || session.destroyed) return;
    if (nowMs - connection.sentAfterMs < PING_MS) return;
    connection.isPinged = session.ping((error) => {
      connection.isPinged = false;
      if (error === null) connection.sentAfterMs = nowMs;
    });
  }
}

function peerOf({ socket }: ServerHttp2Session, { proxies }: Connection, headers: IncomingHttpHeaders): string {
  const { remoteAddress = '', remotePort } = socket;
  return `${proxies?.resolveClient(remoteAddress, headers) ?? remoteAddress}:${remotePort}`;
}

/** Health checks and reflection do not depend on the release, and peers compare their versions in the handshake. */
function rejectionOfCaller(method: InboundMethod | undefined, headers: IncomingHttpHeaders): FlotillaError | undefined {
  if (method?.standard === true || method?.admits === 'nodes') return undefined;
  return rejectionOfClient(String(headers[CLIENT_VERSION_HEADER] ?? ''));
}

function isGrpc(headers: IncomingHttpHeaders): boolean {
  return headers['content-type']?.startsWith('application/grpc') === true;
}

/** A gRPC error has the HTTP status 200, which a health check or an HTTP client would take for success. */
function requireHttp1(stream: ServerHttp2Stream): void {
  if (stream.closed) return;
  stream.respond({ ':status': 505, 'content-type': 'text/plain' });
  if (stream.writable)
    stream.end('only gRPC is served over HTTP/2; have the proxy forward other requests as HTTP/1.1\n');
}

/** Rejects an unsupported encoding, or an unknown method if `encoding` is undefined. */
function rejectUnsupported(stream: ServerHttp2Stream, path: string, encoding: string | undefined): void {
  const error =
    encoding === undefined
      ? new FlotillaError('FOREIGN_NODE', `${path}: this node does not support this call; check its Flotilla version`)
      : invalidArgument(`grpc-encoding: ${encoding} is not supported; use identity, gzip or deflate`);
  const accepted = { 'grpc-accept-encoding': 'identity,deflate,gzip' };
  rejectStream(stream, error, { 'grpc-status': GrpcStatus.UNIMPLEMENTED, ...accepted });
}

function tooManyCalls(who: string): FlotillaError {
  const message = `${who} has too many calls in flight on this node; use another node`;
  return new FlotillaError('TOO_MANY_REQUESTS', message);
}
