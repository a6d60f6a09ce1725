/** Permanently loses one of five nodes while all streams accept events, without any operator action. */
import assert from 'node:assert/strict';
import { proto } from '../../src/codecs/index.ts';
import type { RecordedProducers } from '../support/clients/recorded-producers.ts';
import { Cluster } from '../support/processes/cluster.ts';
import { type ClusterNode, readThrough } from '../support/processes/cluster-node.ts';
import { until } from '../support/until.ts';
import { LONG_WAIT, writeTo } from './growth.ts';

const REPLACE_AFTER_SECONDS = 10;
const REPLICAS = 3;

/** Prints the time until every stream has three voters again, and checks each replica against the receipts. */
export async function lostNode(streams: number, print: (row: Record<string, unknown>) => void): Promise<void> {
  const cluster = await Cluster.plan({ nodes: 5, args: ['--replace-after', `${REPLACE_AFTER_SECONDS}s`] });
  try {
    for (const node of cluster.nodes) node.start();
    await cluster.ready();
    const producers = new Map<string, RecordedProducers>();
    for (let n = 0; n < streams; n++) producers.set(`stream-${n}`, await writeTo(cluster, `stream-${n}`));
    print({ replaceAfterSeconds: REPLACE_AFTER_SECONDS, ...(await loseOne(cluster, streams)) });
    await Promise.all([...producers.values()].map((each) => each.stop()));
    for (const { name, actorIds } of await cluster.client().streams()) {
      if (!producers.has(name)) continue;
      assert.equal(actorIds.length, REPLICAS, name);
      for (const actor of actorIds) {
        const connection = cluster.node(actor).connect();
        const events = await readThrough(connection, { stream: name, consistency: proto.Consistency.CONFIRMED });
        connection.close();
        producers.get(name)?.verify(events);
      }
    }
    print({ acknowledged: [...producers.values()].reduce((sum, each) => sum + each.acknowledged.size, 0), lost: 0 });
  } catch (error) {
    process.stderr.write(`${cluster.logs()}\n`);
    throw error;
  } finally {
    await cluster.close();
  }
}

async function loseOne(cluster: Cluster, streams: number): Promise<Record<string, unknown>> {
  const isWhole = async (): Promise<boolean> => {
    const voters = await Promise.all(cluster.running.map(votingReplicasOn));
    // Subtract the replica of `default`, which every node has.
    return voters.reduce((sum, count) => sum + count - 1, 0) === REPLICAS * streams;
  };
  await until('every replica is a voter', isWhole, LONG_WAIT);
  const lost = cluster.node(2);
  const replaced = (await votingReplicasOn(lost)) - 1;
  await lost.kill('SIGKILL');
  const startMs = performance.now();
  await until('every stream is fully replicated again', isWhole, LONG_WAIT);
  return { replaced, seconds: Math.round((performance.now() - startMs) / 1000) };
}

async function votingReplicasOn(node: ClusterNode): Promise<number> {
  const { text = '' } = (await node.http('/metrics')) ?? {};
  const counts = text.matchAll(/^flotilla_streams\{role="(?:leader|follower)"\} (\d+)$/gm);
  return [...counts].reduce((sum, [, count]) => sum + Number(count), 0);
}
