import assert from 'node:assert/strict';
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import type { FlotillaClient } from '../../src/client/index.ts';
import { backUp, recoverSurvivor, restoreFrom, restoreInto } from '../../src/offline/index.ts';
import { LogPurge } from '../../src/storage/log/log-purge.ts';
import { IndexFault, IndexWriter } from '../../src/stream/event-index/index.ts';
import { IndexTree } from '../../src/stream/event-index/tree/index-tree.ts';
import { Indexer } from '../../src/stream/event-index/upkeep/indexer.ts';
import { type Cluster, withEmbeddedCluster } from '../support/processes/cluster.ts';
import { until } from '../support/until.ts';

const ORDERS = 40;

/** Returns a function that reads through the index, and counts the events that the node has had to index itself. */
async function fill(cluster: Cluster, context: TestContext): Promise<(client: FlotillaClient) => Promise<number>> {
  const before = { ...LIMITS };
  context.after(() => Object.assign(LIMITS, before));
  Object.assign(LIMITS, { indexSmallBytes: 64, indexTableBytes: 8192 });
  const client = cluster.client();
  const ids: string[] = [];
  for (let order = 0; order < ORDERS; order++)
    ids.push((await client.produce({ namespace: `/orders/${order}/placed`, data: Buffer.alloc(300) })).id);
  await client.addTags([3, 4, ORDERS - 1].map((order) => ({ id: ids[order], tags: ['rush'] })));
  await (await client.erase({ glob: '/orders/4/**' })).purged();
  const adding = context.mock.method(Indexer.prototype, 'adding');
  return async (reader) => {
    const found: string[] = [];
    for await (const { namespace } of reader.read({ tags: ['rush'] })) found.push(namespace);
    assert.deepEqual(found, ['/orders/3/placed', `/orders/${ORDERS - 1}/placed`]);
    const records = adding.mock.calls.flatMap((call) => call.arguments[1]);
    adding.mock.resetCalls();
    return records.filter(({ kind }) => kind === 'events').length;
  };
}

test(
  'a restore writes the index and the checkpoints, and succeeds even if the index cannot be written',
  withEmbeddedCluster({ nodes: 1 }, async (cluster, context) => {
    const indexedByNode = await fill(cluster, context);
    const [{ dataDir }, node, client] = [cluster, cluster.node(1), cluster.client()];
    const backupDirectory = join(dataDir, '../backup');
    await backUp({ client, stream: 'default', directory: backupDirectory });
    await restoreInto({ client, backupDirectory, stream: 'copy' });
    assert.equal(await indexedByNode(cluster.client({ stream: 'copy' })), 0);

    const restore = async (): Promise<string> => {
      await node.kill('SIGTERM');
      rmSync(dataDir, { recursive: true });
      return (await restoreFrom({ backupDirectory, dataDir, actor: node.actor, segmentBytes: 4096 })).directory;
    };
    const files = readdirSync(join(await restore(), 'groups/1'), { recursive: true }).sort();
    const newest = files.findLast((name) => name.endsWith('header'));
    assert.ok(files.includes(newest.replace('header', 'checkpoint')));
    await cluster.start();
    assert.equal(await indexedByNode(cluster.client()), 0);

    const full = new IndexFault('unavailable', 'the disk is nearly full');
    const flush = context.mock.method(IndexTree.prototype, 'flush', () => Promise.reject(full));
    await restore();
    flush.mock.restore();
    await cluster.start();
    assert.ok((await indexedByNode(cluster.client())) > 0);
  }),
);

test(
  'a recovered node starts with its index',
  withEmbeddedCluster({ nodes: 2 }, async (cluster, context) => {
    const indexedByNode = await fill(cluster, context);
    const node = await cluster.leader();
    await Promise.all(cluster.nodes.map((each) => each.kill('SIGTERM')));
    const add = context.mock.method(IndexWriter.prototype, 'add');
    await recoverSurvivor({ dataDir: cluster.dataDir, actor: node.actor });
    assert.ok(add.mock.calls.flatMap((call) => call.arguments[0]).length < ORDERS, 'the stored runs are kept');
    Indexer.prototype.adding.mock.resetCalls();
    node.start();
    await cluster.ready();
    assert.equal(await indexedByNode(cluster.client({ hosts: [node.address] })), 0);
  }),
);

test(
  'a restored stream is purged again only if its backup has data that an erasure removes',
  withEmbeddedCluster({ nodes: 1 }, async (cluster, context) => {
    const indexedByNode = await fill(cluster, context);
    const [{ dataDir }, node, client] = [cluster, cluster.node(1), cluster.client()];
    const [purged, expired] = [join(dataDir, '../purged'), join(dataDir, '../expired')];
    for (const directory of [purged, expired]) await backUp({ client, stream: 'default', directory });
    await client.setStream({ maxEvents: 10 });
    await until('events have expired', async () => (await node.dump()).length < ORDERS / 2);
    await (await client.erase({ glob: '/orders/35/**' })).purged();
    await backUp({ client, stream: 'default', directory: expired });

    const purges = context.mock.method(LogPurge.prototype, 'purgeLog');
    const purgesOf = async (stream: string): Promise<number> => {
      for await (const erasure of cluster.client({ stream }).erasures()) await erasure.purged();
      return purges.mock.callCount();
    };
    await restoreInto({ client, backupDirectory: purged, stream: 'copy' });
    assert.equal(await purgesOf('copy'), 0);
    await node.kill('SIGTERM');
    rmSync(dataDir, { recursive: true });
    await restoreFrom({ backupDirectory: purged, dataDir, actor: node.actor });
    Indexer.prototype.adding.mock.resetCalls();
    await cluster.start();
    assert.equal(await purgesOf('default'), 0);
    assert.equal(await indexedByNode(cluster.client()), 0);
    await restoreInto({ client: cluster.client(), backupDirectory: expired, stream: 'expired' });
    assert.equal(await purgesOf('expired'), 1);
  }),
);
