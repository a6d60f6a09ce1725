import assert from 'node:assert/strict';
import { readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { withEmbeddedCluster } from '../../support/processes/cluster.js';
import { filesHolding, newMarker } from '../../support/stored-markers.js';
import { toArray } from '../../support/to-array.js';
import { until } from '../../support/until.js';

const [BATCHES, BATCH_EVENTS, CUSTOMERS] = [60, 200, 100];

test(
  'a replaced replica of a secured cluster copies its index, serves from it, and purges an erasure from it',
  withEmbeddedCluster({ isSecure: true, args: ['--segment-bytes', '1MiB'] }, async (cluster) => {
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
    // With its log, the node could build so small an index before a link to a peer opens.
    rmSync(dirname(index), { recursive: true });
    await cluster.start();
    const log = (): string => readFileSync(follower.logPath, 'utf8');
    await until('the index is copied', () => log().includes('copied the index from a peer'));

    const local = cluster.client({ ca, identity, hosts: [follower.address], followLeader: false });
    const orders = await toArray(local.read({ tags: ['customer:7'], consistency: 'confirmed' }));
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
