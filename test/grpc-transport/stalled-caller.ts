/**
 * Resets calls on a stalled connection and then breaks the connection. Exits with 0 if the event loop keeps running. If
 * the loop hangs, only a signal can end this process.
 */
import { once } from 'node:events';
import { constants, createServer, type ServerHttp2Stream } from 'node:http2';
import { type AddressInfo, connect } from 'node:net';
import { setImmediate as turn } from 'node:timers/promises';
import { resetStream } from '../../src/grpc-transport/status.ts';
import { preventExitDeadlock } from '../../src/platform/index.ts';
import { END_HEADERS, END_STREAM, FRAME, frame, headerBlock } from '../hostile/frames.ts';
import { until } from '../support/until.ts';

preventExitDeadlock();

const INITIAL_WINDOW_SIZE = Buffer.from([0, 4]);
const WINDOW = Buffer.from([0x3f, 0xff, 0xff, 0xff]);
const HEADER_BLOCK = headerBlock({ ':method': 'POST', ':scheme': 'http', ':path': '/', ':authority': 'x' });
const CALLS = 10;
const MORE_THAN_BUFFERS_TAKE = 4 * 1024 * 1024;

const streams: ServerHttp2Stream[] = [];
const server = createServer().on('stream', (stream) => {
  stream.on('error', () => undefined);
  stream.resume().respond({}, { waitForTrailers: true });
  streams.push(stream);
});
server.listen(0, '127.0.0.1');
await once(server, 'listening');

const caller = connect((server.address() as AddressInfo).port, '127.0.0.1').pause();
caller.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
caller.write(frame(FRAME.settings, 0, 0, Buffer.concat([INITIAL_WINDOW_SIZE, WINDOW])));
caller.write(frame(FRAME.windowUpdate, 0, 0, WINDOW));
for (let call = 0; call < CALLS; call++)
  caller.write(frame(FRAME.headers, END_STREAM | END_HEADERS, 2 * call + 1, HEADER_BLOCK));
await until('all calls have arrived', () => streams.length === CALLS);

for (const stream of streams) {
  stream.write(Buffer.alloc(MORE_THAN_BUFFERS_TAKE));
  stream.write('what waits for that');
}
await turn();
for (const stream of streams.slice(1)) resetStream(stream, constants.NGHTTP2_ENHANCE_YOUR_CALM);
await turn();
caller.resetAndDestroy();
await until('the last call has ended', () => streams.every(({ closed }) => closed));
process.exit();
