import assert from 'node:assert/strict';
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { consecutive } from '../../../src/base/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { type ClusterNode, readThrough } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

const STREAMS = consecutive(1, 8).map((n) => `s${n}`);

async function read(node: ClusterNode, stream: string): Promise<string[]> {
  const connection = node.connect();
  const reading = readThrough(connection, { stream, consistency: proto.Consistency.CONFIRMED });
  return (await reading.finally(() => connection.close())).map(({ data }) => data);
}

test(
  'a node with a journal from before its last start resyncs, and no acknowledged event is lost',
  withReadyCluster({}, async (cluster) => {
    const [a, b, c] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    const journal = join(cluster.dataDir, 'node-2/groups/journal');
    const journalBytes = (): number => statSync(journal, { throwIfNoEntry: false })?.size ?? 0;
    for (const stream of STREAMS) await cluster.client().createStream(stream);
    const clients = STREAMS.map((stream) => cluster.client({ stream }));
    const acknowledged: string[] = [];
    const appendToAll = async (padding = 0): Promise<void> => {
      const data = `${acknowledged.length}${'.'.repeat(padding)}`;
      await Promise.all(clients.map((client) => client.produce({ namespace: '/events', data })));
      acknowledged.push(data);
    };
    const requireAllEvents = async (node: ClusterNode): Promise<void> => {
      for (const stream of STREAMS) {
        const events = await until(`node ${node.actor} serves ${stream}`, () => read(node, stream).catch(() => false));
        assert.deepEqual(events, acknowledged);
      }
    };
    while (journalBytes() < 100_000) await appendToAll(2000);
    const copy = readFileSync(journal);

    await b.kill('SIGTERM');
    await cluster.start();
    await requireAllEvents(b);
    await c.kill();
    for (let round = 0; round < 10 || journalBytes() === 0; round++) await appendToAll();
    await Promise.all([a.kill(), b.kill()]);
    assert.ok(journalBytes() < copy.byteLength);
    writeFileSync(journal, copy);

    b.start();
    c.start();
    await until('node 2 listens', () => b.readiness());
    assert.ok(existsSync(join(cluster.dataDir, 'node-2/damaged-1/journal')), 'node 2 has quarantined its data');
    await cluster.start();
    await appendToAll();
    for (const node of cluster.nodes) await requireAllEvents(node);
  }),
);
