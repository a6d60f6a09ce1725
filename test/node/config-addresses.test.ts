import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { formatAddress } from '../../src/node/config/index.ts';
import { fc } from '../support/fast-check.ts';
import { assertRejected, resolved } from '../support/processes/configuration.ts';

describe('configuration: addresses', () => {
  const peers = (...list: string[]) => ({ flags: { 'actor-id': '1', 'peer-addr': list } });

  for (const [text, why] of [
    ['', 'no port'],
    ['localhost', 'no port'],
    ['localhost:', 'not a valid port; it must'],
    [':3000', 'host is missing'],
    ['localhost:0', '1 to 65535'],
    ['localhost:65536', '1 to 65535'],
    ['localhost:30x', '1 to 65535'],
    ['::1:3000', 'in brackets'],
    ['[::1]', 'no port'],
    ['[x]:3000', 'IPv6'],
    ['[127.0.0.1]:3000', 'IPv6'],
    ['127.0.0.256:3000', 'IPv4'],
    ['http://a:3000', 'brackets'],
    ['a:1;b:2', 'brackets'],
    ['a b:1', 'not a valid host name'],
    ['-a:1', 'not a valid host name'],
  ] as const) {
    it(`rejects ${JSON.stringify(text)} as a peer address`, async () => {
      await assertRejected(peers(text), '--peer-addr', why);
    });
  }

  it('accepts host names, IPv4 and bracketed IPv6 addresses as peers', async () => {
    const list = ['localhost:3001', '10.0.0.1:3000', '[::1]:3002', 'node-2.example.org:65535', 'my_node:1'];
    assert.deepEqual((await resolved(peers(...list))).peerAddresses, list);
  });

  it('a formatted address parses to the same address', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.oneof(fc.domain(), fc.ipV4(), fc.ipV6()),
        fc.integer({ min: 1, max: 65535 }),
        async (host, port) => {
          const text = formatAddress({ host, port });
          assert.deepEqual((await resolved(peers(text))).peerAddresses, [text]);
        },
      ),
      { numRuns: 200 },
    );
  });

  it('rejects more than 64 peers', async () => {
    await assertRejected(peers(...Array.from({ length: 65 }, (_, index) => `n${index}:1`)), '--peer-addr', '64');
  });

  it('--peer-addr requires an actor id', async () => {
    await assertRejected({ flags: { 'peer-addr': ['a:1'] } }, '--peer-addr', '--actor-id');
    assert.equal((await resolved({ env: { FLOTILLA_SERVER_PEER_ADDR: 'a:1' }, file: 'actor-id: 3' })).actor, 3);
  });

  it('a wildcard host requires a specific --advertise address', async () => {
    for (const host of ['0.0.0.0', '::', '[::]', '0:0::0']) {
      await assertRejected({ flags: { host, insecure: true } }, '--host', '--advertise');
      await assertRejected({ flags: { host, insecure: true, advertise: '0.0.0.0:1' } }, '--advertise');
      const { advertise } = await resolved({ flags: { host, insecure: true, advertise: 'node1:3000' } });
      assert.deepEqual(advertise, { host: 'node1', port: 3000 });
    }
  });

  it('advertises the listening host and port by default', async () => {
    assert.deepEqual((await resolved({ flags: { host: '[::1]', port: '3005' } })).advertise, {
      host: '::1',
      port: 3005,
    });
  });

  it('warns if a loopback address is advertised to a remote peer', async () => {
    const { warnings } = await resolved(peers('node2:3000'));
    assert.equal(warnings.length, 1);
    assert.match(warnings[0] ?? '', /node2:3000.*127\.0\.0\.1:3000/);
    assert.deepEqual((await resolved(peers('127.0.0.1:3001', 'localhost:3002'))).warnings, []);
  });
});
