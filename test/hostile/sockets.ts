/** Builds raw WebSocket frames. See RFC 6455, section 5.2. */
import { randomBytes } from 'node:crypto';
import { between, pick } from '../../src/sim/draws.ts';
import { type Attack, hold } from './attack.ts';
import { RawConnection } from './frames.ts';

const SOCKETS = 200;
const FLOOD = 5000;
const HOLD_MS = 8000;
const TEXT = 1;
const CLOSE = 8;
const PING = 9;
const FINAL = 0x80;
const MASKED = 0x80;
const LENGTH_16 = 126;
const LENGTH_64 = 127;

const UPGRADE = Buffer.from(
  [
    'GET /v1/streams/default/socket HTTP/1.1',
    'Host: 127.0.0.1',
    'Connection: Upgrade',
    'Upgrade: websocket',
    'Sec-WebSocket-Version: 13',
    'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==',
    '\r\n',
  ].join('\r\n'),
);

/** Builds a frame with a zero mask, which leaves the payload unchanged. `length` is the declared payload length. */
function socketFrame(opcode: number, payload: Buffer, length = payload.byteLength): Buffer {
  const head = Buffer.alloc(14);
  head.writeUInt8(FINAL | opcode, 0);
  if (length < LENGTH_16) {
    head.writeUInt8(MASKED | length, 1);
    return Buffer.concat([head.subarray(0, 6), payload]);
  }
  if (length < 2 ** 16) {
    head.writeUInt8(MASKED | LENGTH_16, 1);
    head.writeUInt16BE(length, 2);
    return Buffer.concat([head.subarray(0, 8), payload]);
  }
  head.writeUInt8(MASKED | LENGTH_64, 1);
  head.writeBigUInt64BE(BigInt(length), 2);
  return Buffer.concat([head, payload]);
}

/** Pipelined HTTP requests. */
const AHEAD = Buffer.from('GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n'.repeat(50));

const says = (message: unknown): Buffer => socketFrame(TEXT, Buffer.from(JSON.stringify(message)));

const MESSAGES = [
  { op: 'subscribe', id: 'a' },
  { op: 'subscribe', id: 'b', namespace: '/hostile/**', credit: 1 },
  { op: 'subscribe', id: 'c', group: 'nosuch' },
  { op: 'unsubscribe', id: 'a' },
  { op: 'ack', id: 'b', count: 1000 },
  { op: 'publish', events: [{ namespace: '/hostile/socket', data: 'x' }] },
  { op: 'publish', events: Array.from({ length: 10_000 }, () => ({})) },
  { op: 'authenticate', credential: 'x'.repeat(10_000) },
  { op: '__proto__', id: { toString: 1 } },
  [[[]]],
];

/** Returns a random valid or invalid WebSocket frame. */
function anyFrame({ random }: Attack): Buffer {
  const kind = pick(random, ['message', 'message', 'noise', 'ping', 'endless', 'text', 'close'] as const);
  if (kind === 'message') return says(pick(random, MESSAGES));
  if (kind === 'noise') return randomBytes(between(random, 1, 2000));
  if (kind === 'ping') return socketFrame(PING, randomBytes(between(random, 0, 200)));
  if (kind === 'endless') return socketFrame(TEXT, Buffer.alloc(1000), 2 ** between(random, 20, 52));
  if (kind === 'text') return socketFrame(TEXT, Buffer.from('['.repeat(between(random, 1, 100_000))));
  return socketFrame(CLOSE, Buffer.alloc(2));
}

/**
 * Opens WebSockets that send random frames, stall a subscription to all events, or flood the node with frames that need
 * a response.
 */
export async function websockets(attack: Attack): Promise<void> {
  const { random, httpPort } = attack;
  const kind = pick(random, ['frames', 'frames', 'stalled', 'flood', 'reset', 'ahead'] as const);
  for (let opened = 0; opened < SOCKETS && !attack.signal.aborted; opened++) {
    const connection = new RawConnection(attack, httpPort);
    const { socket } = connection;
    if (kind === 'stalled') socket.pause();
    else socket.resume();
    if (kind === 'ahead') await connection.send(AHEAD);
    await connection.send(UPGRADE, ...(kind === 'stalled' ? [says(MESSAGES[0])] : []));
    if (kind === 'frames') for (let sent = 0; sent < 20; sent++) await connection.send(anyFrame(attack));
    if (kind === 'flood' && opened < 4)
      for (let sent = 0; sent < FLOOD; sent++) if (!(await connection.send(pick(random, FLOODS)))) break;
    if (kind === 'reset') socket.resetAndDestroy();
  }
  await hold(attack, HOLD_MS);
}

const FLOODS = [socketFrame(PING, Buffer.alloc(125)), says({ op: 'x' }), says({ op: 'subscribe', id: 1 })];
