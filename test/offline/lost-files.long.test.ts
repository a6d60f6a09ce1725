import assert from 'node:assert/strict';
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';
import { repairNode, salvageStream, verifyNode } from '../../src/offline/index.ts';
import { openReplicaFolder } from '../../src/offline/repair/salvage/replica-folder.ts';
import { copyOf, scratchDirectory } from '../storage/fixture.ts';
import { type Cluster, withEmbeddedCluster } from '../support/processes/cluster.ts';
import { until } from '../support/until.ts';
import { copyFirstNode, crashedNode, crashImage, eventsOf, removeGlob } from './lost-files.ts';
import { runNode } from './rescue-fixture.ts';

type Outcome = 'harmless' | 'quarantined' | 'DATA_LOSS' | 'FOREIGN_NODE';

const OUTCOMES: Record<string, Outcome> = {
  'groups/*journal*': 'DATA_LOSS',
  'groups/*.*': 'DATA_LOSS',
  'groups/[a-z2-9]*': 'DATA_LOSS',
  'groups/0*': 'DATA_LOSS',
  'groups/*/marker': 'DATA_LOSS',
  'groups/*/segments/*/db/*.log': 'DATA_LOSS',
  'groups/1*': 'quarantined',
  'groups/2*': 'quarantined',
  'groups/[2-9]*': 'quarantined',
  'groups/2/*': 'quarantined',
  'groups/2/segments/*': 'quarantined',
  'groups/*': 'FOREIGN_NODE',
  '[gi]*': 'FOREIGN_NODE',
  'groups/*.held': 'harmless',
  'groups/*.new': 'harmless',
  '[bkl]*': 'harmless',
};

function isQuarantining(dataDir: string): boolean {
  return readdirSync(join(dataDir, 'node-1/groups')).some((name) => name.endsWith('.quarantined'));
}

async function outcomeOf(t: TestContext, dataDir: string): Promise<string> {
  try {
    await (await runNode(t, dataDir)).stop();
    return isQuarantining(dataDir) ? 'quarantined' : 'harmless';
  } catch (error) {
    if (error instanceof FlotillaError) return error.code;
    throw error;
  }
}

test('a single node, verify and repair agree on deleted files', async (context) => {
  const { image, events } = await crashedNode(context);
  for (const [glob, outcome] of Object.entries(OUTCOMES))
    await context.test(`rm -r ${glob}`, async (t) => {
      const dataDir = await copyOf(t, image);
      const node = { dataDir, actor: 1 };
      removeGlob(dataDir, `node-1/${glob}`);
      const isHarmless = outcome === 'harmless';
      assert.equal(await outcomeOf(t, await copyOf(t, dataDir)), outcome);
      assert.equal((await verifyNode(node)).damages.length === 0, isHarmless);
      if (glob === '[gi]*') return await assert.rejects(repairNode(node), { code: 'INVALID_ARGUMENT' });
      assert.equal((await repairNode(node)).found, isHarmless ? 'intact' : 'corrupt');
      assert.deepEqual((await verifyNode(node)).damages, []);
      const repaired = await runNode(t, dataDir);
      assert.equal(isQuarantining(dataDir), false);
      if (isHarmless) assert.deepEqual(await eventsOf(repaired), events);
    });

  await context.test('deleting a quarantined replica does not turn it into an empty stream', async (t) => {
    const dataDir = await copyOf(t, image);
    for (const glob of ['2/marker', '*.quarantined', '2*']) {
      removeGlob(dataDir, `node-1/groups/${glob}`);
      assert.notDeepEqual((await verifyNode({ dataDir, actor: 1 })).damages, [], glob);
      assert.equal(await outcomeOf(t, dataDir), 'quarantined', glob);
    }
    await repairNode({ dataDir, actor: 1 });
    assert.deepEqual(await eventsOf(await runNode(t, dataDir)), events);
  });

  await context.test('a replica that is deleted between a repair and the next start is noticed', async (t) => {
    const dataDir = await copyOf(t, image);
    removeGlob(dataDir, 'node-1/groups/2/marker');
    await repairNode({ dataDir, actor: 1 });
    removeGlob(dataDir, 'node-1/groups/3*');
    assert.equal(await outcomeOf(t, dataDir), 'quarantined');
  });

  await context.test('a deleted stream is not missed', async (t) => {
    const dataDir = await copyOf(t, image);
    const node = await runNode(t, dataDir);
    await node.client().deleteStream('a');
    await until('the replica is deleted', () => !existsSync(join(dataDir, 'node-1/groups/2')));
    await node.stop();
    assert.deepEqual((await verifyNode({ dataDir, actor: 1 })).damages, []);
  });
});

/** Waits until the current replica of stream `a` on node 1 has this number of events. */
async function holdsEvents(t: TestContext, { dataDir }: Cluster, count: number | undefined): Promise<void> {
  const copy = await scratchDirectory(t);
  await until('the replica has caught up', async () => {
    if (isQuarantining(dataDir) || !existsSync(join(dataDir, 'node-1/groups/2'))) return false;
    if (!copyFirstNode(dataDir, copy)) return false;
    rmSync(join(copy, 'node-1/damaged-1'), { recursive: true, force: true });
    return (await salvageStream({ dataDir: copy, actor: 1, stream: 2 })).events === count;
  });
}

test(
  'a node with peers resyncs if every file of its journal is gone',
  withEmbeddedCluster({ pristine: 'the crash fixtures work on the files of node 1' }, async (cluster, t) => {
    const { dataDir } = cluster;
    const image = await crashImage(t, cluster, dataDir);
    const events = await eventsOf(cluster);
    await cluster.node(1).kill('SIGTERM');
    copyFirstNode(image, dataDir);
    removeGlob(dataDir, 'node-1/groups/*journal*');

    await cluster.start();
    assert.equal((await openReplicaFolder(join(dataDir, 'node-1/damaged-1'))).journal, 'incomplete');
    await holdsEvents(t, cluster, events[0]?.length);
    assert.deepEqual(await eventsOf(cluster), events);
  }),
);

test(
  'a node with peers replaces a deleted replica, and rejoins without its identity and data',
  withEmbeddedCluster({ pristine: 'the crash fixtures work on the files of node 1' }, async (cluster, t) => {
    await cluster.client().createStream('a');
    await cluster.client({ stream: 'a' }).produce({ namespace: '/a' });
    await holdsEvents(t, cluster, 1);
    for (const glob of ['groups/2*', '[gi]*']) {
      await cluster.node(1).kill('SIGTERM');
      removeGlob(cluster.dataDir, `node-1/${glob}`);
      await cluster.start();
      await holdsEvents(t, cluster, 1);
    }
    assert.ok(existsSync(join(cluster.dataDir, 'node-1/damaged-1/2.quarantined')));
  }),
);
