import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { Cluster } from '../../support/processes/cluster.ts';

test('a key that pauses in listings which exceed the buffers does not block other callers', async (context) => {
  const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1, isSecure: true });
  context.after(() => cluster.close());
  await cluster.start();
  const { ca, identity } = cluster.key;
  const admin = cluster.client({ ca, identity });
  const names = Array.from({ length: 20_000 }, (_, at) => `/a/${10_000 + at}`.padEnd(900, 'x'));
  for (let at = 0; at < names.length; at += 1000)
    await admin.append(names.slice(at, at + 1000).map((namespace) => ({ namespace })));
  await admin.produce({ namespace: '/b' });
  const { secret } = await admin.access.createKey('slow', [{ actions: ['read'], namespaces: ['/a/**'] }]);
  const slow = cluster.client({ ca, apiKey: secret });
  const listings = Array.from({ length: LIMITS.namespaceLists }, () =>
    slow.namespaces('/a/**')[Symbol.asyncIterator](),
  );
  await Promise.all(listings.map((listing) => listing.next()));

  const listed: string[] = [];
  for await (const { namespace } of admin.namespaces('/b')) listed.push(namespace);
  assert.deepEqual(listed, ['/b']);

  const [resumed, ...others] = listings;
  await Promise.all(others.map((listing) => listing.return?.()));
  for (const name of names.slice(1)) assert.equal((await resumed.next()).value?.namespace, name);
  assert.equal((await resumed.next()).done, true);
});
