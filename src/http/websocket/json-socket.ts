import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { createWebSocketStream, type WebSocket, WebSocketServer } from 'ws';
import { FlotillaError, invalidArgument, LIMITS } from '../../base/index.js';
import { ResponseSender, type UnsentResponses } from '../../rpc/server.js';
import { problemOf } from '../server/problem.js';

/** What a browser asks for, beside its credential: it can send no other header. */
const SUBPROTOCOL = 'flotilla';

/** RFC 6455, section 7.4.1. */
const POLICY_VIOLATION = 1008;

const handshakes = new WebSocketServer({
  noServer: true,
  clientTracking: false,
  perMessageDeflate: false,
  // Who pings and reads nothing would have answers pile up.
  autoPong: false,
  // One message or ping a turn: thousands of them arrive in one piece, and would hold the event loop.
  allowSynchronousEvents: false,
  maxPayload: LIMITS.socketMessageBytes,
  // Never the credential.
  handleProtocols: () => SUBPROTOCOL,
});

/** Names that stand in Sec-WebSocket-Protocol beside ours: `new WebSocket(url, ['flotilla', API_KEY])`. */
export function credentialIn(protocols: string | undefined): string | undefined {
  if (protocols === undefined) return undefined;
  const names = protocols.split(',').map((name) => name.trim());
  const credential = names.find((name) => name !== SUBPROTOCOL);
  if (names.includes(SUBPROTOCOL) && names.length <= 2) return credential;
  throw invalidArgument(`sec-websocket-protocol: expected ${SUBPROTOCOL} and an optional credential`);
}

/**
 * Accepts a websocket (RFC 6455); `unsent`: what callers have not taken of all answers. Rejects with CANCELLED where
 * the request was no valid handshake; the caller is told so.
 */
export function acceptSocket(
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  unsent: UnsentResponses,
): Promise<JsonSocket> {
  return new Promise((resolve, reject) => {
    // Where the handshake is wrong `ws` answers that, and closes.
    socket.once('close', () => reject(new FlotillaError('CANCELLED', 'the caller disconnected')));
    handshakes.handleUpgrade(request, socket, head, (accepted) => resolve(new JsonSocket(accepted, unsent)));
  });
}

/** Messages of JSON, at the pace of both sides. */
export class JsonSocket {
  private readonly socket: WebSocket;
  private readonly stream: Duplex;
  private readonly left = new AbortController();
  private readonly messages: ResponseSender<string>;
  private lastHeardMs = performance.now();
  private silenceMs: number = LIMITS.httpIdleMs;

  constructor(socket: WebSocket, unsent: UnsentResponses) {
    this.socket = socket;
    this.stream = createWebSocketStream(socket, { readableObjectMode: true, readableHighWaterMark: 1 });
    this.messages = new ResponseSender({
      encode: Buffer.from,
      sink: { write: (bytes, written) => socket.send(bytes as Uint8Array, { binary: false }, written) },
      unsent,
      signal: () => this.left.signal,
      reset: () => socket.terminate(),
    });
    // Why it broke shows where it is read; an error that nobody hears would end the process.
    this.stream.on('error', () => undefined);
    socket.on('error', () => undefined);
    const heard = (): void => {
      this.lastHeardMs = performance.now();
    };
    socket.on('pong', heard);
    socket.on('ping', (data) => {
      heard();
      if (socket.bufferedAmount === 0) socket.pong(data);
    });
    const beating = setInterval(() => this.beat(), LIMITS.httpHeartbeatMs);
    socket.once('close', () => {
      clearInterval(beating);
      this.left.abort();
      this.messages.break(new FlotillaError('CANCELLED', 'the caller disconnected'));
    });
  }

  /** Keeps the connection open even if the caller answers no pings for this long. */
  allowSilence(ms: number): void {
    this.silenceMs = Math.max(this.silenceMs, LIMITS.httpHeartbeatMs + ms);
  }

  /** Ends one on which nothing moves. */
  private beat(): void {
    if (performance.now() - this.lastHeardMs > this.silenceMs) this.socket.terminate();
    else if (this.socket.bufferedAmount === 0) this.socket.ping();
  }

  /** What arrives, undefined for bytes; nothing while one is being looked at. Ends with the connection. */
  async *texts(): AsyncGenerator<string | undefined, void, void> {
    try {
      for await (const message of this.stream as AsyncIterable<string | Buffer>) {
        this.lastHeardMs = performance.now();
        yield typeof message === 'string' ? message : undefined;
      }
    } catch {
      // It broke, or what came was no websocket: `ws` has told the other side, and there is nobody else to tell.
    }
  }

  /** A promise where the other side's pace has to be waited for. Rejects with CANCELLED when it is gone. */
  send(message: Readonly<Record<string, unknown>>): Promise<void> | undefined {
    return this.messages.send(JSON.stringify(message));
  }

  /** Says that something was refused or has ended, and what. Like {@link send}. */
  fail(error: FlotillaError, about: Readonly<Record<string, unknown>>): Promise<void> | undefined {
    return this.send({ op: 'error', ...about, ...problemOf(error) });
  }

  /** A promise where nothing can leave for now. */
  whenOpen(): Promise<void> | undefined {
    return this.messages.whenOpen();
  }

  /** Ends it for what the other side has done or left out. */
  refuse(reason: string): void {
    this.socket.close(POLICY_VIOLATION, reason);
  }
}
