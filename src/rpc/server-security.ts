import type { ServerHttp2Session } from 'node:http2';
import { createServer, type Server as NetServer, type Socket } from 'node:net';
import { createServer as createSecureServer, type Server as SecureServer, type TLSSocket } from 'node:tls';
import { type Caller, type ErrorCode, LIMITS, unrestricted } from '../base/index.js';
import type { ServerCertificates } from './server-certificates.js';

/** What a caller shows of itself. */
export interface Credentials {
  /** The header of that name. */
  readonly authorization: string | undefined;
  /** Its certificate is of the cluster's authority: it is a node, or has the cluster's key. */
  readonly hasClusterKey: boolean;
}

/**
 * Hears how each call ended. `method` is its path; `peer` is the caller's IP:PORT; a call that takes several requests
 * tells none.
 */
export type OnAnswered = (
  method: string,
  call: { readonly caller: Caller; readonly peer: string },
  code: ErrorCode | 'OK',
  request?: unknown,
) => void;

/** Hears of each connection that has made its first call; returns what hears of its end. */
export type OnConnected = (caller: Caller) => () => void;

/** How a server is protected. */
export interface ServerSecurity {
  readonly certificates: ServerCertificates;
  /** Throws UNAUTHENTICATED. */
  authenticate(credentials: Credentials): Caller;
}

/** Callers do not say who they are: the node is bound to loopback, or its operator said that it does not matter. */
const ANYBODY = unrestricted('anybody');

export const UNPROTECTED = { authenticate: () => ANYBODY } satisfies Pick<ServerSecurity, 'authenticate'>;

/** Runs something once the credential of a caller has expired, if it does, unless that is cancelled. */
export function whenExpired({ expiresMs }: Pick<Caller, 'expiresMs'>, run: () => void): () => void {
  if (expiresMs === undefined) return () => undefined;
  let timer: NodeJS.Timeout;
  // The clock may be set meanwhile, and a timer of more than 24 days would run at once.
  const wait = (): void => {
    const waitMs = Math.min(expiresMs - Date.now(), LIMITS.expiryCheckMs);
    timer = setTimeout(() => (Date.now() < expiresMs ? wait() : run()), waitMs);
  };
  wait();
  return () => clearTimeout(timer);
}

/** Hands each connection on once it stands. */
export function listenerOf(security: ServerSecurity | undefined, onConnection: (socket: Socket) => void): NetServer {
  if (security === undefined) return createServer({ noDelay: true }, onConnection);
  const { certificates } = security;
  const server = createSecureServer(
    {
      noDelay: true,
      ...certificates.options,
      ALPNProtocols: ['h2'],
      handshakeTimeout: LIMITS.tlsHandshakeMs,
      // Nodes have a certificate, clients need none.
      requestCert: true,
      rejectUnauthorized: false,
    },
    onConnection,
  );
  // Whoever it is speaks no TLS, or is gone: that is no news of this node.
  server.on('tlsClientError', (_, socket) => socket.destroy());
  certificates.follow(server);
  limitHandshakes(server);
  return server;
}

/**
 * Bounds the connections that have not agreed on keys yet, which anybody can open: where one more comes, the oldest of
 * them goes.
 */
export function limitHandshakes(server: SecureServer): void {
  const underWay = new Map<string, Socket>();
  const peerOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`;
  server.prependListener('connection', (socket: Socket) => {
    const peer = peerOf(socket);
    underWay.set(peer, socket);
    socket.once('close', () => underWay.delete(peer));
    for (const [longest, silent] of underWay) {
      if (underWay.size <= LIMITS.tlsHandshakes) break;
      underWay.delete(longest);
      silent.destroy();
    }
  });
  server.on('secureConnection', (socket) => underWay.delete(peerOf(socket)));
}

/** Node.js calls a resumed session authorized also where its caller has never shown a certificate. */
export function hasClusterKey({ socket }: ServerHttp2Session): boolean {
  const secure = socket as Partial<TLSSocket>;
  return secure.authorized === true && secure.getPeerX509Certificate?.() !== undefined;
}
