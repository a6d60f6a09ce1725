/** Sends gRPC calls with arbitrary payloads over a well-behaved HTTP/2 connection. */
import { type ClientHttp2Session, type ClientHttp2Stream, connect } from 'node:http2';
import { gzipSync } from 'node:zlib';
import { between } from '../../src/sim/draws.ts';
import { type Attack, hold } from './attack.ts';
import { anyRequest } from './messages.ts';

const APPEND = '/flotilla.v1.EventService/Append';
const CALLS = 400;
const CALLS_AT_ONCE = 40;
const CALL_MS = 1000;
const BOMBS = 40;
const MIB = 2 ** 20;

export function openSession({ port, signal }: Attack): ClientHttp2Session {
  const session = connect(`http://127.0.0.1:${port}`);
  session.on('error', () => undefined);
  signal.addEventListener('abort', () => session.destroy(), { once: true });
  return session;
}

export function startCall(session: ClientHttp2Session, path: string, headers = {}): ClientHttp2Stream | undefined {
  if (session.destroyed || session.closed) return undefined;
  const stream = session.request({
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/grpc',
    te: 'trailers',
    ...headers,
  });
  stream.on('error', () => undefined);
  return stream;
}

export function prefixed(message: Uint8Array, compressed = false): Buffer {
  const prefix = Buffer.alloc(5);
  prefix.writeUInt8(compressed ? 1 : 0, 0);
  prefix.writeUInt32BE(message.byteLength, 1);
  return Buffer.concat([prefix, message]);
}

const GZIP = { 'grpc-encoding': 'gzip' };

/**
 * Sends valid and malformed messages to every method. Some are compressed, have a wrong length or are cancelled
 * immediately.
 */
export async function anyCalls(attack: Attack): Promise<void> {
  const { random } = attack;
  const session = openSession(attack);
  const call = async (): Promise<void> => {
    const { path, message } = anyRequest(random);
    const compressed = random() < 0.2;
    const stream = startCall(session, path, compressed ? GZIP : {});
    if (stream === undefined) return;
    const closed = new Promise((resolve) => stream.once('close', resolve));
    const bytes = prefixed(compressed && random() < 0.8 ? gzipSync(message) : message, compressed);
    if (random() < 0.1) bytes.writeUInt32BE(between(random, 0, 2 ** 32 - 1), 1);
    stream.resume();
    stream.write(bytes);
    if (random() < 0.9) stream.end();
    const timer = setTimeout(() => stream.close(), random() < 0.1 ? 0 : CALL_MS);
    await closed;
    clearTimeout(timer);
  };
  for (let sent = 0; sent < CALLS && !session.destroyed; sent += CALLS_AT_ONCE)
    await Promise.all(Array.from({ length: CALLS_AT_ONCE }, call));
}

/** Sends messages of a few KB that inflate to 19 MiB of events or zeros. */
export async function gzipBombs(attack: Attack): Promise<void> {
  const event = Uint8Array.from(attack.random() < 0.5 ? [0x12, 0x00] : [0]);
  const bomb = prefixed(gzipSync(Buffer.alloc(19 * MIB, event)), true);
  const session = openSession(attack);
  for (let sent = 0; sent < BOMBS; sent++) {
    const path = attack.random() < 0.7 ? APPEND : anyRequest(attack.random).path;
    startCall(session, path, GZIP)?.resume().end(bomb);
  }
  await hold(attack, 5000);
}

/** Sends large requests that never complete. */
export async function unfinishedRequests(attack: Attack): Promise<void> {
  const piece = prefixed(Buffer.alloc(19 * MIB)).subarray(0, between(attack.random, 1, 18) * MIB);
  for (let connections = 0; connections < 4; connections++) {
    const session = openSession(attack);
    for (let sent = 0; sent < 5; sent++) startCall(session, APPEND)?.resume().write(piece);
  }
  await hold(attack, 5000);
}
