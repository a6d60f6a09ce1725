/**
 * A worker thread with an HTTP/2 server that accepts all calls and resets the first one on request. Once the reset has
 * been written, it sets `workerData[0]`, so that the caller can wait for it without running its event loop.
 */
import { createServer } from 'node:http2';
import { parentPort, workerData } from 'node:worker_threads';

const streams = [];
const server = createServer();
server.on('stream', (stream) => {
  stream.on('error', () => undefined);
  stream.respond({ ':status': 200, 'content-type': 'application/grpc+proto' });
  streams.push(stream);
});
server.listen(0, '127.0.0.1', () => parentPort.postMessage(server.address().port));

parentPort.on('message', () => {
  const [first] = streams;
  const { socket } = first.session;
  const before = socket.bytesWritten;
  first.close();
  const look = () => {
    if (socket.bytesWritten === before) return setImmediate(look);
    Atomics.store(workerData, 0, 1);
    Atomics.notify(workerData, 0);
  };
  look();
});
