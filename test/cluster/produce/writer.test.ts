/** Tests a stream with an exclusive writer on real nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const DENIED = {
  code: 'PERMISSION_DENIED',
  message: /^only the latest instance of producer "books" may append to this stream/,
};

test(
  'only the latest instance of the exclusive writer can append to its stream',
  withEmbeddedCluster({}, async (cluster) => {
    const run = (...args: string[]) => cluster.command(cluster.node(2), ['stream', ...args]);
    assert.equal((await run('create', 'ledger', '--writer', 'books')).code, 0);
    const client = cluster.client({ stream: 'ledger' });
    await assert.rejects(client.produce({ namespace: '/a' }), DENIED);
    const former = await client.openProducer('books');
    await former.append([{ namespace: '/a' }]);
    const holder = await cluster.client({ stream: 'ledger' }).openProducer('books');
    await holder.append([{ namespace: '/b' }]);
    await assert.rejects(former.append([{ namespace: '/c' }]), DENIED);

    // Consumers can still consume and park events, but their responses are denied like any other append.
    for await (const delivery of client.group('readers', { glob: '/**/*' }).deliveries()) {
      if (delivery.event.namespace === '/b') break;
      await assert.rejects(delivery.respond([{ namespace: '/c' }]), DENIED);
      await delivery.park('the handler failed');
    }
    const found = async (): Promise<string[]> => {
      const namespaces: string[] = [];
      for await (const { namespace } of client.read({ glob: ['/*', '/$parked/**'] })) namespaces.push(namespace);
      return namespaces;
    };
    // The parked copy is appended asynchronously.
    await until('the parked copy is appended', async () => (await found()).length === 3);
    assert.deepEqual(await found(), ['/a', '/b', '/$parked/readers/a']);

    assert.match((await run('show', 'ledger')).stdout, /^writer +books$/m);
    assert.deepEqual((await run('set', 'ledger', '--writer', 'no such/name')).code, 2);
    assert.doesNotMatch((await run('set', 'ledger', '--writer', 'none')).stdout, /writer/);
    await client.produce({ namespace: '/c' });
  }),
);
