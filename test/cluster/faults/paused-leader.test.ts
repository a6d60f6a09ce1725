import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { proto } from '../../../src/codecs/index.ts';
import { ConsistentReader, NewestAcknowledged } from '../../support/clients/consistent-reader.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

/** Longer than the election timeout, so that a second leader is elected. Use PAUSE_SECONDS=5 for a release. */
const PAUSE_MS = Number(process.env['PAUSE_SECONDS'] ?? 2.5) * 1000;
const WRITE_PERIOD_MS = 10;
const READS_AFTERWARDS = 30;

test(
  'a paused leader that resumes after being replaced serves no stale consistent read',
  withReadyCluster({}, async (cluster, context) => {
    const paused = await cluster.leader();
    const others = cluster.nodes.filter((node) => node !== paused);
    const newest = new NewestAcknowledged();
    // One writer per node. The writer on the paused node blocks while the others continue.
    const producers = cluster.nodes.map((node) => {
      const client = cluster.client({ hosts: [node.address], followLeader: false });
      const produce: ConstructorParameters<typeof RecordedProducers>[0] = async (event) => {
        const receipt = await client.produce(event);
        newest.acknowledged(receipt.id);
        await sleep(WRITE_PERIOD_MS);
        return receipt;
      };
      return new RecordedProducers(produce, { workers: 2, name: `by-${node.actor}` });
    });
    await Promise.all(producers.map((writing) => writing.progress(10)));
    const readers = cluster.nodes.map((node) => new ConsistentReader(node, newest));
    await Promise.all(readers.map((reader) => reader.waitForReads(5)));

    paused.pause();
    const pausedMs = performance.now();
    const before = newest.counter;
    const successor = await leaderAmong(others);
    const hammering = readers.find(({ node }) => node === paused);
    assert.ok(hammering !== undefined);
    await until('the pause has elapsed, and reads that must see newer writes are waiting on the paused node', () => {
      return hammering.waitFor(before + 1) >= READS_AFTERWARDS / 2 && performance.now() - pausedMs >= PAUSE_MS;
    });
    const answeredBefore = hammering.answered;
    paused.resume();
    await hammering.waitForReads(READS_AFTERWARDS);

    for (const reader of readers) {
      const refused = await reader.stop();
      context.diagnostic(
        `node ${reader.node.actor}${reader === hammering ? ', the paused one' : ''}: ${reader.answered} reads ` +
          'answered' +
          `${reader === hammering ? `, ${reader.answered - answeredBefore} of them after the pause` : ''}; ` +
          `${refused} not`,
      );
    }
    context.diagnostic(
      `${before} events acknowledged before the pause, ${newest.counter} at the end; node ${successor.actor} took over`,
    );
    for (const reader of readers) assert.deepEqual(reader.stale, []);
    await Promise.all(producers.map((writing) => writing.stop()));
    const dump = await cluster.equalDumps();
    for (const writing of producers) writing.verify(dump);
  }),
);

async function leaderAmong(nodes: readonly ClusterNode[]): Promise<ClusterNode> {
  return await until('another leader is elected', async () => {
    const rows = await Promise.all(nodes.map(async (node) => ({ node, status: await node.status() })));
    return rows.find(({ status }) => status?.role === proto.NodeRole.LEADER)?.node;
  });
}
