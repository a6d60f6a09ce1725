/** Pauses and resumes nodes, as on a suspended machine. Their connections stay open. */
import { setTimeout as sleep } from 'node:timers/promises';
import { RecordedProducers } from '../support/clients/recorded-producers.ts';
import type { Cluster } from '../support/processes/cluster.ts';
import { append, type ClusterNode, newEvent } from '../support/processes/cluster-node.ts';
import { until } from '../support/until.ts';

const PAUSE_MS_LEAST = 2_000;
const PAUSE_MS_MOST = 300_000;
/** The time within which a resumed node must be ready and accept an event. */
const SERVES_WITHIN_MS = 10_000;
const WORKERS = 4;
const WRITE_PERIOD_MS = 100;

/**
 * Pauses the leader and a follower alternately, for varying durations. Returns the producers, which are still running.
 */
export async function pauses(
  cluster: Cluster,
  rounds: number,
  print: (row: Record<string, unknown>) => void,
): Promise<RecordedProducers> {
  await cluster.start();
  const client = cluster.client();
  const producers = new RecordedProducers(
    async (event) => {
      const receipt = await client.produce(event);
      await sleep(WRITE_PERIOD_MS);
      return receipt;
    },
    { workers: WORKERS },
  );
  await producers.progress(50);
  const begin = Math.random();
  for (let round = 1; round <= rounds; round++) {
    const role = round % 2 === 1 ? 'leader' : 'follower';
    const node = role === 'leader' ? await cluster.leader() : (await cluster.followers())[0];
    if (node === undefined) throw new Error('there is no follower to pause');
    const pauseMs = pauseOf(begin + (round * (Math.sqrt(5) - 1)) / 2);
    node.pause();
    await sleep(pauseMs);
    node.resume();
    const wokenMs = performance.now();
    await until(`node ${node.actor} accepts requests again`, () => serves(node), {
      timeoutMs: SERVES_WITHIN_MS,
      state: () => node.lastLogLines(),
    });
    const servesAfterMs = Math.round(performance.now() - wokenMs);
    await producers.progress(50);
    print({ round, role, pauseMs, servesAfterMs, acknowledged: producers.acknowledged.size });
  }
  return producers;
}

/**
 * Maps a fraction to a pause on a log scale. Golden ratio steps give an even mix of short and long pauses, even with
 * few rounds.
 */
function pauseOf(share: number): number {
  return Math.round(PAUSE_MS_LEAST * (PAUSE_MS_MOST / PAUSE_MS_LEAST) ** (share % 1));
}

async function serves(node: ClusterNode): Promise<boolean> {
  if ((await node.readiness())?.status !== 200) return false;
  const connection = node.connect();
  try {
    return (await append(connection, [newEvent({ namespace: '/woken' })])).count === 1;
  } catch {
    // The node may not have found the leader yet.
    return false;
  } finally {
    connection.close();
  }
}
