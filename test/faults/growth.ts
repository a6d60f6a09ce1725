/** Grows a cluster from one node to seven and shrinks it again, while all its streams accept events. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError } from '../../src/base/index.ts';
import type { FlotillaClient } from '../../src/client/index.ts';
import { RecordedProducers } from '../support/clients/recorded-producers.ts';
import { Cluster } from '../support/processes/cluster.ts';
import { type ClusterNode, readThrough } from '../support/processes/cluster-node.ts';
import { until } from '../support/until.ts';

const SIZES = [3, 5, 7, 5, 3, 1];
const REPLICAS = 3;
/** The allowed ratios of a node's leaderships to the mean, and of moved replicas to the necessary minimum. */
const SHARE_MAX = 1.3;
const MOVED_MAX = 1.5;
/** The pause between two events of one stream. */
const PAUSE_MS = 2000;
export const LONG_WAIT = { timeoutMs: 300_000, everyMs: 1000 };

/** For each cluster size, prints the distribution of replicas and leaders, and the number of replicas created. */
export async function growth(streams: number, print: (row: Record<string, unknown>) => void): Promise<void> {
  const cluster = await Cluster.plan({ nodes: Math.max(...SIZES) });
  try {
    const first = cluster.node(1);
    for (const node of cluster.nodes) node.peers = node === first ? [] : [first.address];
    first.start();
    await cluster.ready();
    const client = cluster.client({ hosts: first.address });
    const producers = new Map<string, RecordedProducers>();
    for (let n = 0; n < streams; n++) producers.set(`stream-${n}`, await writeTo(cluster, `stream-${n}`));
    for (const size of SIZES) print(await resize(cluster, client, { size, streams }));
    await Promise.all([...producers.values()].map((each) => each.stop()));
    const connection = first.connect();
    for (const [stream, each] of producers) each.verify(await readThrough(connection, { stream }));
    connection.close();
    const total = (what: 'acknowledged' | 'refused' | 'unknown'): number =>
      [...producers.values()].reduce((sum, each) => sum + each[what].size, 0);
    print({ acknowledged: total('acknowledged'), refused: total('refused'), unknown: total('unknown'), lost: 0 });
  } catch (error) {
    process.stderr.write(`${cluster.logs()}\n`);
    throw error;
  } finally {
    await cluster.close();
  }
}

/** Creates a stream and appends to it at a low rate. */
export async function writeTo(cluster: Cluster, stream: string): Promise<RecordedProducers> {
  const client = cluster.client({ hosts: cluster.node(1).address, stream });
  await client.createStream(stream);
  return new RecordedProducers((event) => sleep(PAUSE_MS).then(() => client.produce(event)), {
    workers: 1,
    name: stream,
  });
}

async function resize(
  cluster: Cluster,
  client: FlotillaClient,
  { size, streams }: { readonly size: number; readonly streams: number },
): Promise<Record<string, unknown>> {
  const startMs = performance.now();
  const before = new Map(cluster.running.map((node) => [node, replicasOn(node)]));
  // Includes replicas that were created and later removed.
  const seen = new Set<string>();
  const look = async (): Promise<void> => {
    for (const { name, actorIds } of await client.streams())
      if (name !== 'default') for (const actor of actorIds) seen.add(`${actor} ${name}`);
  };
  await look();
  const known = seen.size;
  for (const node of cluster.nodes.slice(before.size, size)) await join(cluster, node).then(look);
  for (const node of cluster.running.slice(size).reverse()) await leave(client, node).then(look);
  const mean = (streams * Math.min(REPLICAS, size)) / size;
  const shares = await until(
    'the cluster is balanced',
    () => evenShares(cluster, client, { mean, streams }),
    LONG_WAIT,
  );
  const least = cluster.running.reduce((sum, node) => sum + Math.max(0, mean - (before.get(node) ?? 0)), 0);
  const moved = seen.size - known;
  assert.ok(moved <= MOVED_MAX * least, `${moved} replicas were created, but only ${least} were needed`);
  return {
    size,
    ...shares,
    moved,
    least: Math.round(least),
    seconds: Math.round((performance.now() - startMs) / 1000),
  };
}

/** Counts a node's replicas, excluding the two Raft groups that every node has. */
function replicasOn(node: ClusterNode): number {
  return node.storedGroups().length - 2;
}

async function join(cluster: Cluster, node: ClusterNode): Promise<void> {
  node.start();
  await cluster.ready([node]);
}

async function leave(client: FlotillaClient, node: ClusterNode): Promise<void> {
  await client.removeMember(node.actor).catch((error: unknown) => {
    // Moving the replicas can take longer than the call's timeout.
    if (!(error instanceof FlotillaError && error.code === 'OUTCOME_UNKNOWN')) throw error;
  });
  const hasLeft = async (): Promise<boolean> => (await client.status()).every(({ actorId }) => actorId !== node.actor);
  await until(`node ${node.actor} has left`, hasLeft, LONG_WAIT);
  await node.kill('SIGKILL');
}

async function evenShares(
  cluster: Cluster,
  client: FlotillaClient,
  { mean, streams }: { readonly mean: number; readonly streams: number },
): Promise<Record<string, number[]> | false> {
  const replicas = cluster.running.map(replicasOn);
  const nodes = await client.status();
  const leaders = nodes.map(({ ledStreams }) => ledStreams);
  const isEven =
    replicas.every((count) => Math.abs(count - mean) < 1) &&
    nodes.every(({ reachable, leaderlessStreams }) => reachable && leaderlessStreams === 0) &&
    Math.max(...leaders) <= (SHARE_MAX * (streams + 1)) / nodes.length;
  return isEven && { replicas, leaders };
}
