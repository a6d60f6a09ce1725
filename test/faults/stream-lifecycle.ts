/** Creates, writes, reads and deletes streams while random nodes are killed. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { ERRORS, FlotillaError } from '../../src/base/index.ts';
import type { FlotillaClient } from '../../src/client/index.ts';
import { RecordedProducers } from '../support/clients/recorded-producers.ts';
import type { Cluster } from '../support/processes/cluster.ts';
import { readThrough } from '../support/processes/cluster-node.ts';
import { until } from '../support/until.ts';

const CLIENTS = 8;
/** The minimum number of streams to create. More are created until the kills are done. */
const STREAMS = 200;
/** Every nth stream is kept instead of deleted, up to `LEFT_MAX`. */
const LEFT_ONE_OF = 5;
const LEFT_MAX = 40;
const EVENTS = 20;
/** The maximum time between two kills. */
const LULL_MS = 1000;

/**
 * Runs the workload. At the end, every node must list the same streams with all their acknowledged events, and have no
 * directory of a deleted one.
 */
export async function streamLives(
  cluster: Cluster,
  kills: number,
  print: (row: Record<string, unknown>) => void,
): Promise<void> {
  await cluster.start();
  const client = cluster.client();
  const left = new Map<string, RecordedProducers>();
  let made = 0;
  let killed = 0;

  async function live(): Promise<void> {
    while (made < STREAMS || killed < kills) {
      const number = ++made;
      const name = `stream-${number}`;
      await insist(() => client.createStream(name), 'ALREADY_EXISTS');
      const there = cluster.client({ stream: name });
      const producers = new RecordedProducers((event) => there.produce(event), { workers: 1, name });
      await producers.progress(EVENTS);
      if (number % LEFT_ONE_OF === 0 && left.size < LEFT_MAX) {
        left.set(name, producers);
        continue;
      }
      await producers.stop();
      const texts: string[] = [];
      for await (const event of there.read()) texts.push(event.text());
      for (const text of producers.acknowledged.keys()) assert.ok(texts.includes(text), `${name} has lost ${text}`);
      await there.close();
      await insist(() => client.deleteStream(name), 'NOT_FOUND');
    }
  }

  async function kill(): Promise<void> {
    for (; killed < kills; killed++) {
      await sleep(Math.random() * LULL_MS);
      const node = cluster.node(1 + Math.floor(Math.random() * cluster.nodes.length));
      await node.kill('SIGKILL');
      node.start();
      await cluster.ready();
      if ((killed + 1) % 10 === 0) print({ kills: killed + 1, made, left: left.size });
    }
  }

  await Promise.all([kill(), ...Array.from({ length: CLIENTS }, live)]);
  for (const producers of left.values()) await producers.stop();
  await agree(cluster, client, left);
  print({ kills, made, left: left.size, lost: 0 });
}

/**
 * Retries until the operation succeeds. A failed attempt may have taken effect, so the error `isDone` on a retry counts
 * as success.
 */
async function insist(attempt: () => Promise<unknown>, isDone: 'ALREADY_EXISTS' | 'NOT_FOUND'): Promise<void> {
  for (let attempts = 1; ; attempts++) {
    try {
      await attempt();
      return;
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      if (attempts > 1 && error.code === isDone) return;
      if (!error.retryable && ERRORS[error.code].exit !== 4) throw error;
    }
  }
}

async function agree(
  cluster: Cluster,
  client: FlotillaClient,
  left: ReadonlyMap<string, RecordedProducers>,
): Promise<void> {
  await cluster.ready();
  const names = ['default', ...left.keys()].sort();
  for (const node of cluster.nodes) {
    const streams = await cluster.client({ hosts: node.address }).streams();
    assert.deepEqual(streams.map(({ name }) => name).sort(), names, `node ${node.actor} lists the wrong streams`);
    // Group 0, plus one Raft group for each stream.
    await until(
      `node ${node.actor} has exactly the Raft groups of the existing streams`,
      () => node.storedGroups().length === names.length + 1,
      { state: () => node.storedGroups().join() },
    );
    const connection = node.connect();
    for (const [stream, producers] of left) producers.verify(await readThrough(connection, { stream }));
    connection.close();
  }
  assert.equal((await client.streams()).length, names.length);
}
