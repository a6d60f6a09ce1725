// The subscriber process for http.mjs. Opens the given number of SSE connections to a URL, notifies its parent when all
// are open, and exits when all have received the event "the end". It does not parse events, because it shares the CPUs
// with the nodes.
import { once } from 'node:events';
import { connect } from 'node:net';

const { port, pathname, search } = new URL(process.argv[2]);
const ends = [];
while (ends.length < Number(process.argv[3])) {
  const socket = connect(Number(port), '127.0.0.1').on('close', () => process.exit(1));
  socket.write(`GET ${pathname}${search} HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n`);
  await once(socket, 'data');
  ends.push(new Promise((resolve) => socket.on('data', (piece) => piece.includes('the end', -64) && resolve())));
}
process.send('begun');
await Promise.all(ends);
process.exit(0);
