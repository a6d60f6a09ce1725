import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TrustedProxies } from '../../src/grpc-transport/trusted-proxies.ts';

const NETWORKS = [{ address: '10.0.0.0', prefix: 8 }];

test('the client is the last forwarded address that is not a trusted proxy', () => {
  const proxies = new TrustedProxies(NETWORKS, assert.fail);
  for (const [header, client] of [
    [undefined, '::ffff:10.0.0.1'],
    ['192.0.2.9, 192.0.2.1, 10.0.0.2', '192.0.2.1'],
    ['10.0.0.3,10.0.0.2', '10.0.0.3'],
    ['192.0.2.1:5000', '192.0.2.1'],
    ['[2001:db8::1]:5000', '2001:db8::1'],
    ['2001:db8::1', '2001:db8::1'],
    ['192.0.2.9, unknown, 10.0.0.2', '10.0.0.2'],
  ])
    assert.equal(proxies.resolveClient('::ffff:10.0.0.1', { 'x-forwarded-for': header }), client);
});

test('the forwarded headers of other senders are deleted, and the first sender is reported', () => {
  const reported: string[] = [];
  const proxies = new TrustedProxies(NETWORKS, (address) => reported.push(address));
  for (const sender of ['192.0.2.1', '']) {
    const headers = { host: 'a', 'x-forwarded-for': '10.0.0.1', 'x-forwarded-host': 'b', 'x-forwarded-prefix': '/c' };
    assert.equal(proxies.resolveClient(sender, headers), sender);
    assert.deepEqual(headers, { host: 'a' });
  }
  assert.deepEqual(reported, ['192.0.2.1']);
});
