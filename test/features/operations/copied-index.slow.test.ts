import assert from 'node:assert/strict';
import { readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { IndexStatus } from '../../../src/stream/event-index/upkeep/index-status.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { filesHolding, newMarker } from '../../support/stored-markers.ts';
import { until } from '../../support/until.ts';

const [BATCHES, BATCH_EVENTS, CUSTOMERS] = [60, 200, 100];

for (const lost of ['replica', 'index'])
  test(
    `after losing its ${lost}, a secured node copies the index, serves from it, and purges an erasure from it`,
    withEmbeddedCluster({ isSecure: true, args: ['--segment-bytes', '1MiB'] }, async (cluster, context) => {
      const { ca, identity } = cluster.key;
      const [client, marker] = [cluster.client({ ca, identity }), newMarker()];
      await client.produce({ namespace: `/people/${marker}`, tags: ['person'], data: { marker } });
      for (let first = 0; first < BATCHES * BATCH_EVENTS; first += BATCH_EVENTS)
        await client.append(
          Array.from({ length: BATCH_EVENTS }, (_, at) => ({
            namespace: `/orders/${first + at}/placed`,
            tags: [`customer:${at % CUSTOMERS}`],
            data: { notes: Array.from({ length: 8 }, newMarker) },
          })),
        );
      const [follower] = await cluster.followers();
      const index = join(cluster.dataDir, `node-${follower.actor}/groups/1/index`);
      await follower.kill('SIGTERM');
      rmSync(lost === 'index' ? index : dirname(index), { recursive: true });
      // A node waits for its links only in proportion to its lag, and would build so small an index from its log.
      const lag = lost === 'index' ? context.mock.getter(IndexStatus.prototype, 'lagEvents', () => 1e7) : undefined;
      await cluster.start();
      const log = (): string => readFileSync(follower.logPath, 'utf8');
      await until('the index is copied', () => log().includes('copied the index from a peer'));
      lag?.mock.restore();

      const local = cluster.client({ ca, identity, hosts: [follower.address], followLeader: false });
      const orders = await Array.fromAsync(local.read({ tags: ['customer:7'], consistency: 'confirmed' }));
      assert.deepEqual(
        orders.map(({ namespace }) => namespace),
        Array.from({ length: (BATCHES * BATCH_EVENTS) / CUSTOMERS }, (_, at) => `/orders/${at * CUSTOMERS + 7}/placed`),
      );
      assert.notDeepEqual((await filesHolding(index, [marker])).get(marker), []);
      await (await client.erase({ tags: ['person'] })).purged();
      assert.deepEqual((await filesHolding(index, [marker])).get(marker), []);
      assert.doesNotMatch(log(), /failed to copy/);
    }),
  );
