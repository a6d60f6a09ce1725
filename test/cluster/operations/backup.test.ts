import assert from 'node:assert/strict';
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { assertAfterGap } from '../../support/clients/after-gap.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

interface Summary {
  readonly confirmed: boolean;
  readonly lastCounter: number;
  readonly lastIndex: number;
  readonly addedRecords: number;
}

test(
  'an incremental backup taken from a follower under load restores as a new cluster that can grow',
  withReadyCluster({}, async (cluster) => {
    const backup = join(cluster.dataDir, '..', 'backup');
    const [follower] = await cluster.followers();
    assert.ok(follower !== undefined);
    const client = cluster.client();
    const producers = new RecordedProducers((event) => client.produce(event), { workers: 8, isPaced: true });
    await producers.progress(200);
    const backUp = async (): Promise<Summary> => {
      const { code, stdout, stderr } = await cluster.command(follower, ['backup', backup, '--json']);
      assert.deepEqual([code, stderr], [0, '']);
      return JSON.parse(stdout);
    };
    const known = producers.acknowledged.size;
    const first = await backUp();
    assert.ok(first.confirmed && first.lastCounter >= known, `${first.lastCounter} of ${known} acknowledged events`);
    await producers.progress(200);
    const second = await backUp();
    assert.ok(second.lastCounter > first.lastCounter);
    assert.equal(second.addedRecords, second.lastIndex - first.lastIndex, 'only new records were copied');
    await producers.stop();
    const before = (await cluster.equalDumps()).slice(0, second.lastCounter);
    const verified = await flotilla(['restore', backup, '--verify-only']);
    assert.equal(verified.code, 0, verified.stderr);
    assert.match(verified.stdout, new RegExp(`is valid: events 1 to ${second.lastCounter},`));

    const [one, two, three] = cluster.nodes;
    assert.ok(one !== undefined && two !== undefined && three !== undefined);
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
    rmSync(cluster.dataDir, { recursive: true });
    const restored = await flotilla(['restore', backup, '-d', cluster.dataDir, '-A', '1']);
    assert.equal(restored.code, 0, restored.stderr);
    const again = await flotilla(['restore', backup, '-d', cluster.dataDir, '-A', '1']);
    assert.deepEqual([again.code, again.stdout], [1, '']);
    assert.match(again.stderr, /^error: [^\n]*node-1 already exists[^\n]*\(INVALID_ARGUMENT\)\n$/);

    one.peers = [two.address];
    one.start();
    await cluster.ready([one]);
    const ignored = /--peer-addr \S+ is ignored: this node is the only member of cluster/;
    assert.match(one.lastLogLines(), ignored);
    assert.match((await one.http('/readyz'))?.text ?? '', ignored);
    two.peers = [one.address];
    three.peers = [one.address];
    for (const node of [two, three]) node.start();
    await cluster.ready();
    await until('all nodes are voters', async () => {
      const { nodes } = await one.clusterStatus();
      return (
        nodes.length === 3 &&
        nodes.every(({ role }) => role === proto.NodeRole.LEADER || role === proto.NodeRole.FOLLOWER)
      );
    });
    assert.deepEqual(await cluster.equalDumps(), before);
    const producer = new FlotillaClient({ hosts: [three.address] });
    const receipt = await producer.produce({ namespace: '/after', data: 'x' });
    await assertAfterGap(producer, receipt, second.lastCounter);
    await producer.close();

    // The restored stream is a new incarnation, so it cannot continue the old backup.
    const other = await cluster.command(two, ['backup', backup]);
    assert.equal(other.code, 1);
    assert.match(other.stderr, /^error: the stream does not continue the backup[^\n]*\(POSITION_MISMATCH\)\n$/);
  }),
);

test(
  'backup --all keeps a recreated stream in a new directory, and all streams restore by name',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    const [node] = cluster.nodes;
    assert.ok(node !== undefined);
    const directory = join(cluster.dataDir, '..', 'backups');
    const client = cluster.client();
    const backUp = async (): Promise<string[]> => {
      const { code, stdout, stderr } = await cluster.command(node, ['backup', '--all', directory]);
      assert.deepEqual([code, stderr], [0, '']);
      return stdout.trimEnd().split('\n');
    };
    const write = async (stream: string, ...texts: string[]): Promise<void> => {
      for (const data of texts) await cluster.client({ stream }).produce({ namespace: `/${stream}`, data });
    };
    for (const name of ['a', 'b']) await client.createStream(name);
    await write('default', 'one');
    await write('a', 'old');
    await write('b', 'one', 'two');
    const first = await backUp();
    assert.deepEqual(
      first.map((line) => line.split(',')[0]),
      ['default: events 1 to 1', 'a: events 1 to 1', 'b: events 1 to 2'],
    );
    await client.deleteStream('a');
    await client.createStream('a');
    await write('a', 'new', 'newer');
    await write('b', 'three');
    assert.equal((await backUp()).length, 3);
    const folders = readdirSync(directory).map((name) => name.replace(/@[0-9a-f]{8}$/, ''));
    assert.deepEqual(folders.sort(), ['@lock', '@streams', 'a', 'a', 'b', 'default'].sort());
    const checked = await flotilla(['restore', directory, '--verify-only']);
    assert.equal(checked.code, 0, checked.stderr);

    await node.kill('SIGKILL');
    const inspected = await flotilla(['inspect', '-d', cluster.dataDir, '--json']);
    const [{ groups }] = JSON.parse(inspected.stdout);
    assert.deepEqual(
      groups.map(({ stream }: { stream?: string }) => stream),
      [undefined, 'default', 'b', 'a'],
    );
    rmSync(cluster.dataDir, { recursive: true });
    const restored = await flotilla(['restore', directory, '-d', cluster.dataDir, '-A', '1']);
    assert.equal(restored.code, 0, restored.stderr);
    await cluster.start();
    const now = cluster.client();
    assert.deepEqual((await now.streams()).map(({ name }) => name).sort(), ['a', 'b', 'default']);
    for (const [stream, ...texts] of [
      ['default', 'one', 'four'],
      ['a', 'new', 'newer', 'four'],
      ['b', 'one', 'two', 'three', 'four'],
    ] as const) {
      await write(stream, 'four');
      const held: string[] = [];
      for await (const event of cluster.client({ stream }).read()) held.push(event.text());
      assert.deepEqual(held, texts);
    }
    await now.createStream('c');
  }),
);
