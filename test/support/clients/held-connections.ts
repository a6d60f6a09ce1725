import { get } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { WebSocket } from 'ws';

/** Opens connections to a test's own node, and keeps them open. */
export class HeldConnections {
  /** The error messages of the connections that the node rejected. */
  readonly refusals: string[] = [];
  private readonly port: number;
  private readonly stream: string;
  private readonly open: { destroy(): void }[] = [];

  constructor(port: number) {
    this.port = port;
    this.stream = `127.0.0.1:${port + 1000}/v1/streams/default`;
  }

  /** Opens `count` connections, a few at a time. */
  async hold(kind: 'grpc' | 'sse' | 'websocket' | 'upload' | 'silent', count: number): Promise<void> {
    for (let left = count; left > 0; left -= 4) {
      const opening = Array.from({ length: Math.min(4, left) }, () => new Promise<void>((done) => this[kind](done)));
      await Promise.all(opening);
    }
  }

  close(): void {
    for (const each of this.open.splice(0)) each.destroy();
  }

  private grpc(done: () => void): void {
    const session = connectHttp2(`http://127.0.0.1:${this.port}`).on('error', done).on('close', done);
    const path = '/flotilla.v1.EventService/Produce';
    const call = session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' });
    call.on('error', done).on('response', ({ 'grpc-status': status, 'grpc-message': message }) => {
      if (status !== undefined) this.refusals.push(`${status} ${decodeURI(String(message))}`);
    });
    session.once('connect', () => session.ping(done));
    this.open.push(session);
  }

  private sse(done: () => void): void {
    const request = get(`http://${this.stream}/events`, { headers: { accept: 'text/event-stream' }, agent: false });
    request.on('error', done).on('response', done);
    request.on('response', (response) => response.on('data', (chunk) => this.note(chunk)));
    this.open.push(request);
  }

  private websocket(done: () => void): void {
    const socket = new WebSocket(`ws://${this.stream}/socket`).on('open', done).on('error', done);
    socket.on('unexpected-response', (_, response) => response.on('data', (body) => this.note(body)).on('close', done));
    this.open.push({ destroy: () => socket.terminate() });
  }

  /** Sends a request whose body never arrives. */
  private upload(done: () => void): void {
    const socket = connect(this.port + 1000, '127.0.0.1')
      .on('error', done)
      .on('close', done)
      .on('data', done);
    socket.on('data', (chunk) => this.note(chunk));
    const headers = 'Host: localhost\r\nContent-Type: application/json\r\nContent-Length: 9\r\nExpect: 100-continue';
    socket.write(`POST /v1/streams/default/events HTTP/1.1\r\n${headers}\r\n\r\n`);
    this.open.push(socket);
  }

  /** Opens a connection that sends nothing, on both the gRPC and the HTTP port. */
  private silent(done: () => void): void {
    for (const port of [this.port, this.port + 1000])
      this.open.push(connect(port, '127.0.0.1', done).on('error', done).resume());
  }

  private note(chunk: Buffer): void {
    if (chunk.includes('TOO_MANY_REQUESTS')) this.refusals.push(String(chunk));
  }
}
