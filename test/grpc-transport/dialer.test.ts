import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type TcpSocketConnectOpts } from 'node:net';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { Dialer } from '../../src/grpc-transport/grpc-internals/dialer.ts';
import { collectGarbage } from '../../src/platform/index.ts';
import { freePort } from '../support/processes/free-ports.ts';

test('a channel that keeps reconnecting to a closed port retains only its newest sockets', async () => {
  const port = await freePort();
  const dialer = new Dialer();
  const address = dialer.addressOf('127.0.0.1', port) as TcpSocketConnectOpts;
  const sockets: WeakRef<object>[] = [];
  for (let attempt = 0; attempt < 3 * LIMITS.openSocketsPerChannel; attempt++) {
    const socket = connect(address);
    sockets.push(new WeakRef(socket));
    await assert.rejects(once(socket, 'connect'), { code: 'ECONNREFUSED' });
  }
  collectGarbage();
  const kept = sockets.filter((socket) => socket.deref() !== undefined).length;
  // The last one or two sockets may still be referenced from the stack.
  assert.ok(kept <= LIMITS.openSocketsPerChannel + 2, `${kept} of ${sockets.length} sockets are still referenced`);
  dialer.destroySockets();
  assert.throws(() => connect(address), /the connection is closed/);
});
