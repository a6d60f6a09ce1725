import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import { backUp, eraseInBackup, restoreInto, salvageStream } from '../../../src/offline/index.ts';
import { LAST_RELEASE, releasedClient } from '../../cluster/compat/release-build.ts';
import { versionActive } from '../../cluster/upgrade/releases.ts';
import { flipNear } from '../../offline/rescue-fixture.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { newMarker } from '../../support/stored-markers.ts';
import { assertGone, assertStored, NODE_ARGS, Person, populate } from './fixture.ts';

test(
  'an event, its copies and its added tags are erased together, from a node and from a backup',
  withEmbeddedCluster({ nodes: 1, args: NODE_ARGS }, async (cluster) => {
    await versionActive(cluster.node(1), SUPPORTED_VERSIONS.highest);
    const client = cluster.client({ compression: false });
    const directory = join(cluster.dataDir, '..', 'backup');
    const backup = () => backUp({ client, stream: 'default', directory });
    const register = async () => {
      const [person, tag] = [new Person(), newMarker()];
      const { lastId: id } = await client.append([person.event()]);
      return { id, tags: [tag], markers: [tag, ...person.markers] };
    };
    const [ann, bob, eve] = [await register(), await register(), await register()];
    for await (const delivery of client.group('mail', { glob: '/people/*', order: 'all' }).deliveries()) {
      await delivery.park('later');
      if (delivery.event.id === eve.id) break;
    }
    // The links go into another segment, run and backup file than their events, and an earlier purge passes them.
    await populate(client, [], 16);
    await backup();
    await client.addTags([ann, bob, eve]);
    await populate(client, [], 24);
    await backup();
    await (await client.erase({ glob: '/other/23' })).purged();
    await backup();

    for (const [{ markers }, selector] of [
      [ann, { tags: ann.tags }],
      [bob, { ids: [bob.id] }],
    ] as const) {
      for (const place of [cluster.dataDir, directory]) await assertStored(place, markers);
      const erasure = await client.erase(selector);
      assert.deepEqual([erasure.events, erasure.copies], [1, 1]);
      assert.deepEqual(await Array.fromAsync(client.read({ tags: markers.slice(0, 1) })), []);
      await erasure.purged();
      await backup();
      for (const place of [cluster.dataDir, directory]) await assertGone(place, markers);
    }
    assert.deepEqual(await eraseInBackup({ directory, filter: { tags: eve.tags } }), { events: 1, copies: 1 });
    await assertGone(directory, eve.markers);
    assert.deepEqual(
      (await Array.fromAsync(client.read({ tags: eve.tags }))).map(({ id }) => id),
      [eve.id],
    );
  }),
);

test(
  'an export and the client of the last release see added tags',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const node = cluster.node(1);
    await versionActive(node, SUPPORTED_VERSIONS.highest);
    const Client = await releasedClient(LAST_RELEASE);
    await using old = new Client({ hosts: node.address, aggregateCacheBytes: 1 << 20 });
    const tags = ['slot:9'];
    const [id = ''] = (await old.append([{ namespace: '/a' }, { namespace: '/b', tags }])).ids();
    const slot = old.aggregate({ tags }, '', (seen, { namespace }) => seen + namespace);
    await slot.change(() => [{ namespace: '/c', tags }]);
    await cluster.client().addTags([{ id, tags }]);
    assert.equal((await slot.change(() => [{ namespace: '/d', tags }]))?.state, '/a/b/c/d');
    const { stdout } = await cluster.command(node, ['export']);
    assert.deepEqual(JSON.parse(stdout.split('\n')[0] ?? '').tags, tags);
    assert.equal((await old.erase({ tags })).events, 4);
  }),
);

test(
  'a salvage keeps the added tags before and after an unreadable link',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const node = cluster.node(1);
    await versionActive(node, SUPPORTED_VERSIONS.highest);
    const client = cluster.client();
    const ids = [...(await client.append(Array.from({ length: 70 }, () => ({ namespace: '/a' })))).ids()];
    const tags = ids.map(() => [newMarker()]);
    for (const [at, id] of ids.entries()) await client.addTags([{ id, tags: tags[at] ?? [] }]);
    await node.kill('SIGTERM');
    const [dataDir, backupDirectory] = [join(cluster.dataDir, '..', 'copy'), join(cluster.dataDir, '..', 'saved')];
    cpSync(cluster.dataDir, dataDir, { recursive: true });
    flipNear(dataDir, tags[1]?.pop() ?? '');
    const found: unknown[] = [];
    const { loss } = await salvageStream({
      dataDir,
      actor: FIRST_ACTOR,
      stream: 'default',
      backupDirectory,
      onEvents: async (events) => found.push(...events.map((event) => event.tags ?? [])) > 0,
    });
    assert.deepEqual([loss.unreadableEntries, found], [1, tags]);
    await cluster.start();
    await restoreInto({ client, backupDirectory, stream: 'saved' });
    assert.deepEqual(
      (await Array.fromAsync(cluster.client({ stream: 'saved' }).read())).map((event) => event.tags),
      tags,
    );
  }),
);
