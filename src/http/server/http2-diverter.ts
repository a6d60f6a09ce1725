import type { Server, Socket } from 'node:net';
import { LIMITS } from '../../base/index.ts';

/** The start of the HTTP/2 connection preface (RFC 9113, section 3.4). No HTTP/1.1 method starts this way. */
const PREFACE = 'PRI';

/** Lets an HTTP/1.1 server share its port with plain HTTP/2, by looking at the first bytes of each connection. */
export class Http2Diverter {
  private readonly undecided = new Set<Socket>();

  /** The server's current `connection` listeners then receive only the HTTP/1.1 connections. */
  constructor(server: Server, onHttp2: (socket: Socket) => void) {
    const listeners = server.listeners('connection');
    server.removeAllListeners('connection');
    server.on('connection', (socket) =>
      this.inspect(socket, (isHttp2) => {
        // An HTTP/2 session ends only when its socket closes.
        socket.allowHalfOpen = !isHttp2;
        if (isHttp2) return onHttp2(socket);
        for (const listener of listeners) listener.call(server, socket);
        socket.resume();
      }),
    );
  }

  /** Closes the connections that neither server knows yet. */
  close(): void {
    for (const socket of this.undecided) socket.destroy();
  }

  private inspect(socket: Socket, decided: (isHttp2: boolean) => void): void {
    let head = Buffer.alloc(0);
    const destroy = (): void => void socket.destroy();
    const timer = setTimeout(destroy, LIMITS.httpHeadersTimeoutMs);
    const finish = (): void => {
      clearTimeout(timer);
      this.undecided.delete(socket);
      socket.off('data', onData).off('end', destroy).off('close', finish);
    };
    const onData = (chunk: Buffer): void => {
      head = Buffer.concat([head, chunk]);
      if (head.length < PREFACE.length) return;
      finish();
      socket.pause().unshift(head);
      decided(head.toString('latin1', 0, PREFACE.length) === PREFACE);
    };
    this.undecided.add(socket);
    socket.on('error', () => undefined);
    socket.on('data', onData).on('end', destroy).on('close', finish);
  }
}
