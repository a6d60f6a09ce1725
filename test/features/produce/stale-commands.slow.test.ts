import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { withTestCluster } from '../../support/in-memory.ts';

const namespace = '/access/ann';
const accessOf = (client: FlotillaClient, options = {}) =>
  client.aggregate(namespace, false, (_, { type }) => type === 'granted', options);
const revoke = (isGranted: boolean) => (isGranted ? [{ namespace, type: 'revoked' }] : []);

test('on a node that is cut off, a command fails with NO_LEADER, and only a local load succeeds', () =>
  withTestCluster({ nodes: 3 }, async (cluster) => {
    // A read tries every node briefly before it waits long enough for this answer.
    const connect = (options = {}) => cluster.connect({ timeoutMs: 15_000, ...options });
    const [writer, other, caching] = [connect(), connect(), connect({ aggregateCacheBytes: 1 << 20 })];
    await cluster.client.produce({ namespace, type: 'revoked' });
    for (const client of [other, caching]) await accessOf(client).read();
    const before = await accessOf(cluster.client).load();
    // Followers learn of a commit after the client does. This waits until node 3 has.
    await cluster.advanceTime(0);
    await cluster.partition([3]);
    const granted = await accessOf(cluster.client).change(() => [{ namespace, type: 'granted' }]);
    await writer.produce({ namespace, type: 'granted' });
    await cluster.kill(1);
    await cluster.kill(2);

    const commands = {
      'after its own write': accessOf(writer).change(revoke),
      "after another client's write": accessOf(other).change(revoke),
      'as the first call': accessOf(connect()).change(revoke),
      'from the cache': accessOf(caching).change(revoke),
      'with snapshots': accessOf(other, { snapshot: { name: 'access', version: 1, every: 1 } }).change(revoke),
      'with a key': accessOf(other).change(revoke, { idempotencyKey: 'revoke:ann' }),
      'with an old position': accessOf(other).change(revoke, { expectPosition: before.position }),
      'with a new position': accessOf(other).change(revoke, { expectPosition: granted?.position }),
      'that throws': accessOf(other).change(() => assert.fail('access is not granted')),
      'a load': accessOf(other).load(),
      'on two aggregates': other.change({ a: accessOf(other), b: accessOf(caching) }, ({ a }) => revoke(a)),
    };
    await Promise.all([
      ...Object.entries(commands).map(([name, command]) => assert.rejects(command, { code: 'NO_LEADER' }, name)),
      accessOf(cluster.client)
        .load({ consistency: 'local' })
        .then((loaded) => assert.deepEqual(loaded, before)),
    ]);
  })());
