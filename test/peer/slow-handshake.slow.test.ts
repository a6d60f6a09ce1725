import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { LinkProxy } from '../support/faults/link-proxy.ts';
import { GROUP, heartbeat, makeMembers, portOf, startNode, until } from './peer-fixture.ts';

test('a link opens when each round trip is within the timeout but the whole handshake is not', async (context) => {
  const members = await makeMembers(2);
  const [one, two] = members;
  const proxy = await LinkProxy.to(portOf(two));
  context.after(() => proxy.close());
  proxy.delay(0.4 * LIMITS.peerDialTimeoutMs, 'back');
  const slow = { ...two, address: `127.0.0.1:${proxy.port}` };

  // The receiver advertises the proxy's address but listens on its own port.
  const receiver = await startNode(context, { members: [one, slow], self: slow, port: portOf(two) });
  const caller = await startNode(context, { members: [one, slow], self: one });
  await until(() => caller.links.send(two.actor, GROUP, heartbeat(7), []), 'the link is open', 20_000);
  await until(() => receiver.received.length > 0, 'the heartbeat has arrived');
  assert.deepEqual(receiver.received[0].message, heartbeat(7));
});

test('a link opens when the peer accepts each connection only after the first timeout', async (context) => {
  const [one, two] = await makeMembers(2);
  const backlog = createServer((socket) => {
    socket.on('error', () => undefined);
    const forward = () => pipeline(socket, connect(portOf(two), '127.0.0.1'), socket, () => undefined);
    setTimeout(forward, 1.2 * LIMITS.peerDialTimeoutMs);
  });
  await once(backlog.listen(0, '127.0.0.1'), 'listening');
  context.after(() => backlog.close());
  const busy = { ...two, address: `127.0.0.1:${backlog.address().port}` };

  const receiver = await startNode(context, { members: [one, busy], self: busy, port: portOf(two) });
  const caller = await startNode(context, { members: [one, busy], self: one });
  await until(() => caller.links.send(two.actor, GROUP, heartbeat(7), []), 'the link is open', 20_000);
  await until(() => receiver.received.length > 0, 'the heartbeat has arrived');
  assert.deepEqual(receiver.received[0].message, heartbeat(7));
});
