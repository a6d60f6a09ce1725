import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConnectionLimit } from '../../src/base/index.ts';

class Connection {
  gone = false;
  hasSentData = false;

  destroy(): void {
    this.gone = true;
  }
}

function opened(limit: ConnectionLimit<Connection>, count: number): Connection[] {
  const connections = Array.from({ length: count }, () => new Connection());
  for (const connection of connections) limit.opened(connection);
  return connections;
}

const gone = (connections: readonly Connection[]): boolean[] => connections.map((connection) => connection.gone);

test('above the limit, each new connection evicts the connection that has been idle longest', () => {
  const limit = new ConnectionLimit<Connection>(3);
  const [first, ...others] = opened(limit, 3);
  assert.ok(first !== undefined);
  limit.busy(first);
  limit.idle(first);
  const later = opened(limit, 2);
  assert.deepEqual(gone([first, ...others, ...later]), [false, true, true, false, false]);
});

test('closes the new connection if all others are busy', () => {
  const limit = new ConnectionLimit<Connection>(2);
  const busy = opened(limit, 2);
  for (const connection of busy) limit.busy(connection);
  assert.deepEqual(gone([...busy, ...opened(limit, 1)]), [false, false, true]);
});

test('a closed connection frees its slot and does not become idle when its last call ends', () => {
  const limit = new ConnectionLimit<Connection>(1);
  const [first] = opened(limit, 1);
  assert.ok(first !== undefined);
  limit.closed(first);
  limit.idle(first);
  assert.deepEqual(gone([first, ...opened(limit, 2)]), [false, true, false]);
});

test('a flood of silent connections displaces neither a handshake nor an idle client', () => {
  const limit = new ConnectionLimit<Connection>(6);
  const [client, greeting] = opened(limit, 2);
  assert.ok(client !== undefined && greeting !== undefined);
  limit.busy(client);
  limit.idle(client);
  greeting.hasSentData = true;
  assert.equal(opened(limit, 100).filter((each) => !each.gone).length, 4);
  assert.deepEqual(gone([client, greeting]), [false, false]);
});
