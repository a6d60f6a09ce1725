import assert from 'node:assert/strict';
import { cpSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { assertAfterGap } from '../../support/clients/after-gap.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { readRequest } from '../../support/fakes/read-request.ts';
import { type Cluster, withCluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { type ClusterNode, readThrough } from '../../support/processes/cluster-node.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

const folderOf = (cluster: Cluster, actor: number): string => join(cluster.dataDir, `node-${actor}`);

test(
  'the last of three nodes recovers as a new cluster with all of its data, and can grow again',
  withCluster({ nodes: 5 }, async (cluster) => {
    const [one, two, three, four, five] = cluster.nodes;
    assert.ok(
      one !== undefined && two !== undefined && three !== undefined && four !== undefined && five !== undefined,
    );
    const founders = [one, two, three];
    for (const node of founders) node.peers = founders.filter((peer) => peer !== node).map(({ address }) => address);
    for (const node of founders) node.start();
    await cluster.ready();
    const client = cluster.client({ hosts: founders.map(({ address }) => address) });
    const producers = new RecordedProducers((event) => client.produce(event), { workers: 4, isPaced: true });
    await producers.progress(60);
    await producers.stop();
    const before = await cluster.equalDumps();
    const oldClusterId = (await three.clusterStatus()).clusterId;
    const oldIncarnation = await incarnationOf(three);
    const recover = async (...args: string[]) =>
      await flotilla(['cluster', 'recover', '-d', cluster.dataDir, '-A', '3', ...args]);

    const running = await recover('--yes-lose-events');
    assert.equal(running.code, 1);
    assert.match(
      running.stderr,
      /^error: actor 3 is running on [^\n]*stop it before recovery. Nothing was changed \(INVALID_ARGUMENT\)\n$/,
    );

    await Promise.all(founders.map((node) => node.kill('SIGKILL')));
    // Keeps a copy of node 1's data, contrary to the recovery instructions.
    const kept = `${cluster.dataDir}-kept`;
    cpSync(folderOf(cluster, 1), join(kept, 'node-1'), { recursive: true });
    for (const actor of [1, 2]) rmSync(folderOf(cluster, actor), { recursive: true });

    // Without a recovery the node must wait, because it cannot know what the others have committed.
    three.start();
    await until('node 3 reports that it has no leader', async () =>
      (await three.readiness())?.reasons.some((reason) => reason.includes('no leader is known')),
    );
    await three.kill('SIGTERM');

    const warned = await recover();
    assert.deepEqual([warned.code, warned.stderr], [0, '']);
    for (const words of [
      oldClusterId,
      one.address,
      two.address,
      'LOST',
      'NEVER',
      'Nothing was changed',
      '--yes-lose-events',
    ])
      assert.ok(warned.stdout.includes(words), `${words} in\n${warned.stdout}`);
    assert.match(
      warned.stdout,
      new RegExp(`events up to counter ${before.length}; last term \\d+, last index \\d+, known to be committed`),
    );
    const asJson: { recovered: boolean; clusterId: string; streams: { lastCounter: number }[] } = JSON.parse(
      (await recover('--json')).stdout,
    );
    assert.deepEqual(
      [asJson.recovered, asJson.clusterId, asJson.streams[0]?.lastCounter],
      [false, oldClusterId, before.length],
    );

    const recovered = await recover('--yes-lose-events');
    assert.equal(recovered.code, 0, recovered.stderr);
    assert.match(recovered.stdout, /^Actor 3 in [^\n]* is the only member of the new cluster [0-9a-f]{32}\./);
    assert.match(
      (await recover('--yes-lose-events')).stderr,
      /does not need recovery.*normally. Nothing was changed \(INVALID_ARGUMENT\)\n$/,
    );

    three.start();
    await cluster.ready();
    producers.verify(await three.dump(proto.Consistency.CONFIRMED));
    assert.deepEqual(await three.dump(), before);
    const { clusterId, nodes } = await three.clusterStatus();
    assert.notEqual(clusterId, oldClusterId);
    assert.equal(nodes.length, 1);

    // A reader from before the recovery must not resume silently.
    assert.notEqual(await incarnationOf(three), oldIncarnation);
    const consumer = three.connect();
    await assert.rejects(readThrough(consumer, { startAfter: before[3]?.id ?? '', incarnation: oldIncarnation }), {
      code: 'POSITION_MISMATCH',
    });
    consumer.close();

    // An old actor id can be reused with an empty data directory.
    one.peers = [three.address];
    four.peers = [three.address];
    one.start();
    four.start();
    await cluster.ready();
    for (const node of [one, four]) await votes(three, node.actor);
    const again = new FlotillaClient({ hosts: [one.address] });
    const receipt = await again.produce({ namespace: '/after', data: 'x' });
    await assertAfterGap(again, receipt, before.length);
    await again.close();
    assert.deepEqual((await cluster.equalDumps()).slice(0, before.length), before);

    // A former member cannot join with its old data.
    await one.kill('SIGKILL');
    renameSync(folderOf(cluster, 1), `${cluster.dataDir}-new-1`);
    cpSync(join(kept, 'node-1'), folderOf(cluster, 1), { recursive: true });
    one.start();
    await until(
      'the former member is rejected',
      () => /belongs to cluster [0-9a-f]{32}, this node to/.test(one.lastLogLines()),
      {
        state: () => cluster.logs(),
      },
    );
    assert.equal((await one.readiness())?.status, 503);
    assert.equal((await cluster.command(four, ['produce', '-n', '/after', '-d', 'y'])).code, 0);
    await one.kill('SIGKILL');
    rmSync(kept, { recursive: true });
    rmSync(`${cluster.dataDir}-new-1`, { recursive: true });
  }),
);

test("recover requires an actor id and fails if that node's data is missing", async () => {
  const missing = await flotilla(['cluster', 'recover', '-d', '/nowhere']);
  assert.deepEqual([missing.code, missing.stdout], [2, '']);
  assert.match(missing.stderr, /^error: option '-A, --actor-id <id>' is missing[^\n]*\n$/);
  const nobody = await flotilla(['cluster', 'recover', '-d', '/nowhere', '-A', '3']);
  assert.equal(nobody.code, 1);
  assert.match(
    nobody.stderr,
    /^error: \/nowhere\/node-3 does not contain a cluster member's data[^\n]*\(INVALID_ARGUMENT\)\n$/,
  );
});

test(
  'recovery lists the streams that the survivor has no replica of, in the preview and the result',
  withReadyCluster({}, async (cluster) => {
    const { actorIds } = await cluster.client().createStream('alone', { replicas: 1 });
    const survivor = cluster.nodes.find(({ actor }) => !actorIds.includes(actor)) ?? assert.fail();
    await cluster.client({ hosts: survivor.address }).streams();
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
    rmSync(folderOf(cluster, actorIds[0] ?? assert.fail()), { recursive: true });
    const recover = ['cluster', 'recover', '-d', cluster.dataDir, '-A', String(survivor.actor)];
    assert.match((await flotilla(recover)).stdout, new RegExp(`NO replica[^]*stream alone: on actor ${actorIds[0]}\n`));
    const { stdout } = await flotilla([...recover, '--yes-lose-events', '--json']);
    assert.deepEqual(JSON.parse(stdout).lostStreams, [{ stream: 'alone', actorIds }]);
  }),
);

async function incarnationOf(node: ClusterNode): Promise<string> {
  const client = node.connect();
  try {
    for await (const { content } of client.serverStream('read', READ_NOTHING, { timeoutMs: 10_000 })) {
      if (content?.$case === 'started') return content.value.incarnation;
    }
  } finally {
    client.close();
  }
  return assert.fail('the read sent no started message');
}

const READ_NOTHING = readRequest({ limit: 1, consistency: proto.Consistency.LOCAL });

async function votes(asked: ClusterNode, actor: number): Promise<void> {
  await until(`node ${actor} votes`, async () =>
    (await asked.clusterStatus()).nodes.some(
      ({ actorId, role }) => actorId === actor && role === proto.NodeRole.FOLLOWER,
    ),
  );
}
