/**
 * Simulates a node that wakes from a pause. In one event loop iteration, it queues a write on a connection, reads that
 * one of its two calls was reset, and cancels the other. Prints `connected`, and then `ended` once both calls have
 * ended.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { proto } from '../../src/codecs/index.ts';
import { RpcClient } from '../../src/grpc-transport/index.ts';
import { preventExitDeadlock } from '../../src/platform/index.ts';
import { produceRequest } from './rpc-fixture.ts';

preventExitDeadlock();

const wasReset = new Int32Array(new SharedArrayBuffer(4));
const server = new Worker(new URL('resetting-server.mjs', import.meta.url), { workerData: wasReset });
const [port] = await once(server, 'message');
const client = new RpcClient(proto.EventServiceDefinition, `127.0.0.1:${Number(port)}`);
const first = client.duplex('produce');
const second = client.duplex('produce');
const accepted = [first, second].map((call) => new Promise<void>((resolve) => call.onHeaders(() => resolve())));
for (const call of [first, second]) call.receive(() => undefined).catch(() => undefined);
await Promise.all(accepted);
void first.ended.then(() => {
  second.cancel();
  client.close();
});
process.stdout.write('connected\n');
// Timers run before I/O, so this write is still pending when the reset is read.
setTimeout(() => {
  server.postMessage('reset the first');
  Atomics.wait(wasReset, 0, 0);
  void second.send(produceRequest(1));
}, 0);
await Promise.all([first.ended, second.ended]);
process.stdout.write('ended\n', () => process.exit());
