/** Builds raw HTTP/2 frames, to send input that client libraries do not allow. See RFC 9113, section 6. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { proto } from '../../src/codecs/index.ts';
import { readRequest } from '../support/fakes/read-request.ts';
import type { Attack } from './attack.ts';

export const FRAME = {
  data: 0,
  headers: 1,
  priority: 2,
  reset: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const;
export const END_STREAM = 1;
export const END_HEADERS = 4;

const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
const INITIAL_WINDOW_SIZE = 4;
const WINDOW_MAX = 2 ** 31 - 1;
const WINDOW_DEFAULT = 65_535;
const CANCEL = 8;

export function frame(type: number, flags: number, stream: number, payload: Buffer = Buffer.alloc(0)): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.byteLength, 0, 3);
  head.writeUInt8(type, 3);
  head.writeUInt8(flags, 4);
  head.writeUInt32BE(stream, 5);
  return Buffer.concat([head, payload]);
}

export function number32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

/** Encodes headers without compression. See RFC 7541, section 6.2.2. */
export function headerBlock(headers: Readonly<Record<string, string>>): Buffer {
  const text = (value: string): Buffer => Buffer.concat([Buffer.from([value.length]), Buffer.from(value)]);
  return Buffer.concat(Object.entries(headers).flatMap(([name, value]) => [Buffer.from([0]), text(name), text(value)]));
}

export function callHeaders(path: string): Buffer {
  return headerBlock({
    ':method': 'POST',
    ':scheme': 'http',
    ':authority': 'x',
    ':path': path,
    'content-type': 'application/grpc',
    te: 'trailers',
  });
}

/** Returns the frames of one complete `Read` call. */
export function readCall(stream: number, request: Partial<proto.ReadRequest>): Buffer {
  const message = Buffer.from(proto.ReadRequest.encode(readRequest(request)).finish());
  return Buffer.concat([
    frame(FRAME.headers, END_HEADERS, stream, callHeaders('/flotilla.v1.EventService/Read')),
    frame(FRAME.data, END_STREAM, stream, Buffer.concat([Buffer.from([0]), number32(message.byteLength), message])),
  ]);
}

export const reset = (stream: number): Buffer => frame(FRAME.reset, 0, stream, number32(CANCEL));

/** A TCP connection to a node, which closes when the attack ends. */
export class RawConnection {
  readonly socket: Socket;
  private readonly closed: Promise<unknown>;

  constructor(attack: Pick<Attack, 'port' | 'signal'>, port = attack.port) {
    this.socket = connect({ host: '127.0.0.1', port, signal: attack.signal });
    // Errors are expected, because the node or the end of the attack may close the socket.
    this.socket.on('error', () => undefined);
    this.closed = new Promise((resolve) => this.socket.once('close', resolve));
  }

  /**
   * Sends the HTTP/2 preface, and discards all responses. With `stalls`, it instead grants the maximum window and never
   * reads.
   */
  async greet(stalls = false): Promise<void> {
    const settings = Buffer.concat([Buffer.from([0, INITIAL_WINDOW_SIZE]), number32(WINDOW_MAX)]);
    const window = frame(FRAME.windowUpdate, 0, 0, number32(WINDOW_MAX - WINDOW_DEFAULT));
    if (stalls) this.socket.pause();
    else this.socket.resume();
    await this.send(PREFACE, frame(FRAME.settings, 0, 0, stalls ? settings : undefined), ...(stalls ? [window] : []));
  }

  /** Writes frames and waits for the socket to drain. Returns false once the connection is closed. */
  async send(...frames: readonly Buffer[]): Promise<boolean> {
    if (this.socket.destroyed) return false;
    if (!this.socket.write(Buffer.concat(frames)))
      await Promise.race([this.closed, once(this.socket, 'drain').catch(() => undefined)]);
    return !this.socket.destroyed;
  }
}
