import assert from 'node:assert/strict';
import { cpSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { type ClusterNode, type DumpedEvent, readThrough } from '../../support/processes/cluster-node.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

const ARGS = [
  '--election-timeout',
  '400ms',
  '--heartbeat-interval',
  '40ms',
  '--segment-bytes',
  '1MiB',
  '--max-cache-memory',
  '1MiB',
];

const folderOf = (cluster: Cluster, node: ClusterNode): string => join(cluster.dataDir, `node-${node.actor}`);

function databaseOf(cluster: Cluster, node: ClusterNode, which: 'sealed' | 'open', group = 1): string {
  const segments = join(folderOf(cluster, node), 'groups', String(group), 'segments');
  const begun = readdirSync(segments).filter((name) => readdirSync(join(segments, name)).includes('header'));
  const name = begun.sort().at(which === 'open' ? -1 : 0);
  assert.ok(name !== undefined && begun.length > 1, `segments: ${begun}`);
  return join(segments, name, 'db');
}

function recordsFile(database: string): string {
  const name = readdirSync(database).find(
    (file) => /\.(log|ldb)$/.test(file) && statSync(join(database, file)).size > 0,
  );
  assert.ok(name !== undefined, database);
  return join(database, name);
}

function flipInTheMiddle(path: string): void {
  const content = readFileSync(path);
  content[content.length >> 1] = (content[content.length >> 1] ?? 0) ^ 1;
  writeFileSync(path, content);
}

async function produce(client: FlotillaClient, count: number): Promise<void> {
  await Promise.all(
    Array.from({ length: count }, () => client.produce({ namespace: '/damage', data: 'x'.repeat(8 * 1024) })),
  );
}

/** Checks that every node votes and has all events, and that `node` can lead and serves the same events. */
async function assertRecovered(
  cluster: Cluster,
  client: FlotillaClient,
  node: ClusterNode,
  count: number,
): Promise<DumpedEvent[]> {
  await cluster.ready();
  const events = await cluster.equalDumps();
  assert.equal(events.length, count);
  await until(`node ${node.actor} leads`, async () => {
    if ((await node.status())?.role === proto.NodeRole.LEADER) return true;
    await client.transferLeadership(node.actor).catch(() => undefined);
    return false;
  });
  assert.deepEqual(await node.dump(proto.Consistency.CONFIRMED), events);
  return events;
}

test(
  'a node recovers automatically from corruption or a rolled-back disk, with no wrong or missing events',
  withReadyCluster({ args: ARGS }, async (cluster) => {
    const [one, two] = [cluster.node(1), cluster.node(2)];
    const client = cluster.client();
    // Replicates each third before the next. A write never spans segments, and each node needs two segments.
    for (let third = 0; third < 3; third++) {
      await produce(client, 100);
      await cluster.equalDumps();
    }
    const wrote = (node: ClusterNode, words: string): boolean => readFileSync(node.logPath, 'utf8').includes(words);

    // Corrupts the active segment so that LevelDB would treat it as new. The node must not vote with it.
    await one.kill('SIGKILL');
    rmSync(join(databaseOf(cluster, one, 'open'), 'CURRENT'));
    one.start();
    await assertRecovered(cluster, client, one, 300);
    assert.ok(wrote(one, 'a replica is corrupt and was quarantined'));
    assert.deepEqual(
      readdirSync(folderOf(cluster, one)).filter((name) => name.startsWith('damaged-')),
      ['damaged-1'],
    );

    // Corrupts a sealed segment. The node keeps running and repairs it from its peers.
    await two.kill('SIGTERM');
    const yesterday = join(cluster.dataDir, 'yesterday');
    cpSync(folderOf(cluster, two), yesterday, { recursive: true });
    flipInTheMiddle(recordsFile(databaseOf(cluster, two, 'sealed')));
    two.start();
    await assertRecovered(cluster, client, two, 300);
    await until('the segment was rebuilt', () => wrote(two, 'a corrupt segment was rebuilt'));
    assert.ok(!wrote(two, 'rejoining the cluster'));

    // Rolls the whole directory back to before the last start, which the peers have seen.
    await produce(client, 20);
    await two.kill('SIGKILL');
    rmSync(folderOf(cluster, two), { recursive: true });
    cpSync(yesterday, folderOf(cluster, two), { recursive: true });
    two.start();
    await until('node 2 resyncs', () => wrote(two, 'rejoining the cluster'));
    await assertRecovered(cluster, client, two, 320);
  }),
);

test(
  'a node that loses part of its journal in a crash recovers all of its streams from its peers',
  withReadyCluster({}, async (cluster, context) => {
    const node = cluster.node(2);
    const journal = join(folderOf(cluster, node), 'groups', 'journal');
    const journalBytes = (): number => statSync(journal, { throwIfNoEntry: false })?.size ?? 0;
    const streams = Array.from({ length: 12 }, (_, n) => `stream-${n}`);
    for (const stream of streams) await cluster.client().createStream(stream);
    const clients = streams.map((stream) => cluster.client({ stream }));
    let count = 0;
    await until('a crash has left a journal of several writes', async () => {
      if (!node.running) await cluster.start();
      await Promise.all(clients.map((client) => produce(client, 1)));
      count++;
      if (journalBytes() > 256 * 1024) await node.kill('SIGKILL');
      return !node.running && journalBytes() > 256 * 1024;
    });
    truncateSync(journal, 1000);

    await cluster.start();
    assert.match(readFileSync(node.logPath, 'utf8'), /journal is missing or corrupt from byte/);
    const connection = node.connect();
    context.after(() => connection.close());
    for (const stream of streams)
      await until(`the node has all of ${stream} again`, async () => {
        const events = await readThrough(connection, { stream, consistency: proto.Consistency.LOCAL }).catch(() => []);
        return events.length === count && node.storedGroups().length === streams.length + 2;
      });
  }),
);

test(
  'a node that resyncs twice keeps the only copy of a stream and reports it until it is rescued',
  withReadyCluster({}, async (cluster) => {
    const run = async (args: readonly string[], input = ''): Promise<string> => {
      const { code, stdout, stderr } = await cluster.command(cluster.node(1), args, { input });
      assert.equal(code, 0, stderr);
      return stdout;
    };
    await run(['stream', 'create', 'logs', '--replicas', '1']);
    const [actor = 0] = (await cluster.client().streams()).find(({ name }) => name === 'logs')?.actorIds ?? [];
    const node = cluster.node(actor);
    await produce(cluster.client({ stream: 'logs' }), 3);
    await run(['stream', 'create', 'orders', '--replicas', '3']);
    for (const name of ['pair-a', 'pair-b']) await run(['stream', 'create', name, '--replicas', '2']);
    const held = (await cluster.client().streams()).filter(({ actorIds }) => actorIds.includes(actor));
    assert.deepEqual(
      held.map(({ name }) => name).filter((name) => name.startsWith('pair')),
      ['pair-b'],
    );
    await until('the node has its replicas', () => node.storedGroups().length === 5);
    const readiness = async (): Promise<string> => (await node.http('/readyz'))?.text ?? '';
    const named = /damaged-1: [^:]* no reachable majority: logs \(group 2\), pair-b \(group 5\)\./;
    for (let time = 0; time < 2; time++) {
      await node.kill('SIGKILL');
      rmSync(join(folderOf(cluster, node), 'identity'));
      await cluster.start();
      assert.ok(readdirSync(folderOf(cluster, node)).includes('damaged-1'));
      await until('the node reports the streams that have lost their majority', async () =>
        named.test(await readiness()),
      );
    }
    await until('the node logs the streams', () => named.test(readFileSync(node.logPath, 'utf8')));

    const rescue = join(cluster.dataDir, '..', 'rescue');
    cpSync(join(folderOf(cluster, node), 'damaged-1'), join(rescue, `node-${actor}`, 'groups'), { recursive: true });
    const dumped = await flotilla(['dump', '-d', rescue, '-A', String(actor), '--stream', 'logs']);
    assert.equal(dumped.code, 0, dumped.stderr);
    // Corrupt the catalogue too. The dump must still work if it is given the Raft group id.
    rmSync(join(rescue, `node-${actor}`, 'groups', '0', 'hard-state'));
    const byGroup = await flotilla(['dump', '-d', rescue, '--stream', 'logs', '--raft-group', '2']);
    assert.equal(byGroup.stdout, dumped.stdout, byGroup.stderr);
    await run(['stream', 'create', 'rescued']);
    await run(['import', '--stream', 'rescued'], dumped.stdout.slice(dumped.stdout.indexOf('\n') + 1));
    assert.equal((await run(['export', '--stream', 'rescued'])).trimEnd().split('\n').length, 3);

    for (const name of ['logs', 'pair-b']) await cluster.client().deleteStream(name);
    await until('both directories can be deleted', async () =>
      /damaged-1 uses disk.*damaged-2 uses disk/.test(await readiness()),
    );
    for (const name of ['damaged-1', 'damaged-2']) rmSync(join(folderOf(cluster, node), name), { recursive: true });
    await until('the warnings end', async () => (await readiness()).trim() === '{"ready":true,"reasons":[]}');
  }),
);

test(
  'a created stream is repaired and trimmed like the default stream, and the status reports its size',
  withReadyCluster({ args: ARGS }, async (cluster) => {
    await cluster.client().createStream('orders');
    const client = cluster.client({ stream: 'orders' });
    const node = cluster.node(2);
    const storedBytes = async (): Promise<number> => (await node.status())?.storedBytes ?? Number.NaN;
    const eventsOn = async (holder: ClusterNode): Promise<number> => {
      const connection = holder.connect();
      const read = readThrough(connection, { stream: 'orders', consistency: proto.Consistency.LOCAL });
      return await read
        .then(
          ({ length }) => length,
          () => -1,
        )
        .finally(() => connection.close());
    };
    for (const count of [100, 200, 300]) {
      await produce(client, 100);
      await until('the node has the events', async () => (await eventsOn(node)) === count);
    }
    await node.kill('SIGTERM');
    flipInTheMiddle(recordsFile(databaseOf(cluster, node, 'sealed', 2)));
    await cluster.start();
    await until('the node has all events again', async () => (await eventsOn(node)) === 300);
    await until('the repair is logged', () =>
      readFileSync(node.logPath, 'utf8').includes('a corrupt segment was rebuilt'),
    );

    const before = await storedBytes();
    assert.equal((await cluster.command(node, ['stream', 'set', '--stream', 'orders', '--max-events', '10'])).code, 0);
    await until('ten events are left', async () => (await eventsOn(node)) === 10);
    await until('segments are deleted', async () => (await storedBytes()) < before);
  }),
);
