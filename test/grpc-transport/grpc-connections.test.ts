import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { type Caller, descriptorBudget, unrestricted } from '../../src/base/index.ts';
import { GrpcConnections } from '../../src/grpc-transport/grpc-connections.ts';

const budget = { ...descriptorBudget(1024), grpcConnections: 4 };
const account = (name: string): Caller => ({ ...unrestricted(name), account: { kind: 'key', name, fingerprint: '' } });

test('one account cannot take all connections', () => {
  const connections = new GrpcConnections({ budget });
  const call = (name: string) => connections.admit(connections.port.of(new Socket()), 'client', account(name));
  const [end] = [call('a'), call('a'), call('a')];
  assert.throws(() => call('a'), {
    code: 'TOO_MANY_REQUESTS',
    reason: 'CONNECTION_LIMIT',
    message: /grpc_connections limit of 3/,
  });
  call('b');
  assert.throws(() => call('b'), {
    code: 'TOO_MANY_REQUESTS',
    reason: 'CONNECTION_LIMIT',
    message: /grpc_connections limit of 4/,
  });
  end();
  call('a');
});

test('forwarded calls on their own connections do not count against the limit for peer links', () => {
  const connections = new GrpcConnections({ budget });
  const node = unrestricted('node');
  const forward = (connection = connections.port.of(new Socket())) => connections.admit(connection, 'forwarded', node);
  for (let count = 0; count < 4; count++) forward();
  assert.throws(() => forward(), { code: 'TOO_MANY_REQUESTS' });
  const link = connections.port.of(new Socket());
  connections.admit(link, 'peer', node);
  forward(link);
  assert.equal(connections.shares.peer.used, 1);
});
