import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { proto } from '../../../src/codecs/index.ts';
import { filesBelow, flipBit, flipRecordBit } from '../../support/faults/bit-flips.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { type ClusterNode, readThrough } from '../../support/processes/cluster-node.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

/** Raft group ids, in the order of creation. */
const GROUPS = { cluster: 0, default: 1, a: 2, b: 3, c: 4 };
type Name = keyof typeof GROUPS;

/** Streams with known contents. */
class Streams {
  private readonly cluster: Cluster;
  private readonly acknowledged = new Map<string, string[]>([['default', []]]);

  constructor(cluster: Cluster) {
    this.cluster = cluster;
  }

  static async create(cluster: Cluster, replicas: Partial<Record<Name, number>>): Promise<Streams> {
    const streams = new Streams(cluster);
    for (const [name, count] of Object.entries(replicas)) {
      await cluster.client().createStream(name, { replicas: count });
      streams.acknowledged.set(name, []);
    }
    for (const { actor } of cluster.nodes)
      await until('version 4 is active', () => !readFileSync(streams.path(actor, 'identity')).includes('"format":1'));
    await streams.append(20);
    await streams.requireComplete();
    return streams;
  }

  path(actor: number, ...names: string[]): string {
    return join(this.cluster.dataDir, `node-${actor}`, ...names);
  }

  replica(actor: number, name: Name, file = ''): string {
    return this.path(actor, 'groups', String(GROUPS[name]), file);
  }

  async append(count: number, names = [...this.acknowledged.keys()]): Promise<void> {
    for (const stream of names) {
      const client = this.cluster.client({ stream });
      for (let sent = 0; sent < count; sent++) {
        const data = randomBytes(150).toString('base64');
        await client.produce({ namespace: '/events', data });
        this.acknowledged.get(stream)?.push(data);
      }
      await client.close();
    }
  }

  async requireComplete(names = [...this.acknowledged.keys()]): Promise<void> {
    for (const node of this.cluster.running) {
      for (const stream of names) {
        const events = await until(`node ${node.actor} serves ${stream}`, () => read(node, stream).catch(() => false));
        assert.deepEqual(events, this.acknowledged.get(stream));
      }
    }
  }

  async requireHealed(): Promise<void> {
    await this.append(1);
    for (const node of this.cluster.running)
      await until('all replacements vote', async () => (await node.status())?.quarantinedReplicas.length === 0);
    await this.requireComplete();
  }
}

async function read(node: ClusterNode, stream: string): Promise<string[]> {
  const connection = node.connect();
  const reading = readThrough(connection, { stream, consistency: proto.Consistency.CONFIRMED });
  return (await reading.finally(() => connection.close())).map(({ data }) => data);
}

async function metric(node: ClusterNode, name: string): Promise<number> {
  return Number(new RegExp(`^flotilla_${name}\\S* (\\d+)`, 'm').exec((await node.http('/metrics'))?.text ?? '')?.[1]);
}

const killAll = (cluster: Cluster): Promise<unknown> => Promise.all(cluster.running.map((node) => node.kill()));

test(
  'corruption on every node, in different Raft groups, heals without an operator',
  withReadyCluster({}, async (cluster) => {
    const streams = await Streams.create(cluster, { a: 3, b: 3, c: 3 });
    await killAll(cluster);
    const corrupt = (['a', 'b', 'c'] as const).map((name, at) => {
      flipRecordBit(streams.replica(at + 1, name));
      return { actor: at + 1, name, files: filesBelow(streams.replica(at + 1, name, 'segments')) };
    });
    await cluster.start();
    await streams.requireHealed();
    for (const { actor, name, files } of corrupt) {
      assert.deepEqual(filesBelow(streams.path(actor, 'damaged-1', String(GROUPS[name]), 'segments')), files);
      assert.equal(await metric(cluster.node(actor), 'replica_quarantines_total'), 1);
    }

    // Corrupt other replicas, so that majorities need the replacements, and corrupt one of the replacements too.
    await killAll(cluster);
    flipRecordBit(streams.replica(1, 'cluster'));
    rmSync(streams.replica(1, 'a', 'hard-state'));
    rmSync(streams.replica(2, 'default'), { recursive: true });
    flipBit(streams.replica(2, 'c', 'segments/0000000001/header'), 20);
    rmSync(streams.replica(3, 'b', 'marker'));
    await cluster.start();
    await streams.requireHealed();
    for (const node of cluster.nodes) assert.equal(await metric(node, 'new_beginnings_total'), 0);

    // A node whose replicas are replacements can be the survivor of a forced recovery.
    await killAll(cluster);
    for (const actor of [2, 3]) rmSync(streams.path(actor), { recursive: true });
    const recovered = await flotilla(['cluster', 'recover', '-d', cluster.dataDir, '-A', '1', '--yes-lose-events']);
    assert.equal(recovered.code, 0, recovered.stderr);
    cluster.node(1).start();
    await cluster.ready();
    await streams.requireHealed();
  }),
);

test(
  'the scrub repairs open segments, and streams without an intact majority wait for an operator',
  withReadyCluster({}, async (cluster) => {
    const streams = await Streams.create(cluster, { a: 3, b: 3, c: 1 });
    const [one, two] = [cluster.node(1), cluster.node(2)];
    const [holder = 0] = (await cluster.client().streams()).find(({ name }) => name === 'c')?.actorIds ?? [];
    await killAll(cluster);
    for (const actor of [1, 2]) flipRecordBit(streams.replica(actor, 'b'));
    flipRecordBit(streams.replica(holder, 'c'));
    one.start();
    await until('the node has verified its files', () => one.readiness());
    for (const name of ['a', 'cluster'] as const) flipRecordBit(streams.replica(1, name));
    await cluster.start();
    await until('both segments are repaired', async () => (await metric(one, 'segments_repaired_total')) === 2);
    await streams.append(1, ['a', 'default']);
    await streams.requireComplete(['a', 'default']);

    await assert.rejects(cluster.client({ stream: 'b', timeoutMs: 1000 }).produce({ namespace: '/x', data: '' }));
    assert.match((await two.http('/readyz'))?.text ?? '', /stream \\"b\\" was quarantined.*waiting to be admitted/);
    const { stdout } = await cluster.command(one, ['cluster', 'status']);
    assert.match(stdout, /actor 2 quarantined its replica of stream "b" in .*damaged-\d \(replacement: waiting\)/);
    for (const node of cluster.nodes) {
      const lost = { code: 'DATA_LOSS', uncertain: false };
      await assert.rejects(read(node, 'c'), lost);
      await assert.rejects(cluster.client({ hosts: node.address, stream: 'c' }).produce({ namespace: '/x' }), lost);
    }

    for (const name of ['b', 'c']) await cluster.client().deleteStream(name);
    await until('the quarantine ends', async () => (await metric(two, 'quarantined_replicas')) === 0);
    assert.ok(readdirSync(streams.path(2)).includes('damaged-1'));
  }),
);

test(
  'a stopped member cannot be removed while a quarantined replica needs its vote',
  withReadyCluster({}, async (cluster) => {
    const streams = await Streams.create(cluster, { a: 3 });
    const [one, two, three] = cluster.nodes;
    const client = cluster.client({ hosts: [one.address, two.address] });
    for (const name of ['a', 'default'] as const) {
      await killAll(cluster);
      flipRecordBit(streams.replica(2, name));
      for (const node of [one, two]) node.start();
      await until('the replica is quarantined', async () => (await two.status())?.quarantinedReplicas.length === 1);
      await client.streams();
      const message = new RegExp(`stream "${name}" still needs actor 3.*quarantined on actor 2`);
      await assert.rejects(client.removeMember(3), { code: 'QUORUM_AT_RISK', message });
      await cluster.start();
      await streams.requireHealed();
    }
    await three.kill();
    await streams.append(1);
    assert.deepEqual(await client.removeMember(3), [1, 2]);
  }),
);

test(
  'a single node rejects calls to a corrupt stream and serves the others, even after a restart',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    const streams = await Streams.create(cluster, { a: 1, b: 1 });
    const node = cluster.node(1);
    const refused: Name[] = [];
    for (const name of ['a', 'default'] as const) {
      await node.kill('SIGTERM');
      flipRecordBit(streams.replica(1, name));
      refused.push(name);
      await cluster.start();
      await streams.append(1, ['b']);
      await streams.requireComplete(['b']);
      for (const stream of refused) {
        const expected = { code: 'DATA_LOSS', message: /flotilla repair/, uncertain: false };
        await assert.rejects(read(node, stream), expected);
        await assert.rejects(cluster.client({ stream }).produce({ namespace: '/x', data: '' }), expected);
        assert.ok((await node.http('/readyz'))?.text.includes(`stream \\"${stream}\\" is unavailable`));
      }
      assert.equal(await metric(node, 'quarantined_replicas'), refused.length);
      assert.equal((await cluster.command(node, ['stream', 'list'])).code, 0);
      const { nodes } = JSON.parse((await node.http('/v1/cluster'))?.text ?? '');
      assert.equal(nodes[0].quarantinedReplicas.length, refused.length);
    }

    await node.kill('SIGTERM');
    const repaired = await flotilla(['repair', '-d', cluster.dataDir, '--yes-lose-events']);
    assert.equal(repaired.code, 0, repaired.stderr);
    await cluster.start();
    assert.equal(await metric(node, 'quarantined_replicas'), 0);
    for (const stream of refused) assert.ok((await read(node, stream)).length >= 19);
  }),
);
