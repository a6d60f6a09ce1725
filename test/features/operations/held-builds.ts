/** Nodes whose index builds last until the test releases them. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import type * as clientModule from '../../../src/client/index.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { Copier } from '../../../src/stream/event-index/copy/copier.ts';
import { IndexFault } from '../../../src/stream/event-index/index.ts';
import { Indexer } from '../../../src/stream/event-index/upkeep/indexer.ts';
import type { Cluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

export const ORDERS = 60;
export const PROGRESS = /index .*is being built \(\d+% done, \d+ events/;
const SMALL_LIMITS = {
  indexSmallBytes: 256,
  indexWaitRecords: 20,
  indexScanRecords: 8,
  indexWaitMs: 100,
  indexThrottleMs: 0,
  leaderReturnMs: 0,
  leaderReturnCheckMs: 20,
};

/** Lets a build add its first records, and holds it until its node is released. */
export function holdBuilds(context: TestContext, cluster: Cluster) {
  const before = { ...LIMITS };
  Object.assign(LIMITS, SMALL_LIMITS);
  const held = new Map<number, 'first' | 'held' | 'failing'>();
  context.after(() => {
    Object.assign(LIMITS, before);
    held.clear();
  });
  // A copy from a peer would end the build.
  context.mock.method(Copier.prototype, 'takesOver', () => false);
  const { extend } = Indexer.prototype;
  context.mock.method(Indexer.prototype, 'extend', async function (this: Indexer, tree: unknown) {
    const { self, state } = this.log;
    if (state.appliedIndex >= ORDERS) {
      await until('the build is released', () => held.get(self) !== 'held');
      if (held.get(self) === 'failing') throw new IndexFault('unavailable', 'the disk is nearly full');
      if (held.has(self)) held.set(self, 'held');
    }
    await extend.call(this, tree);
  });
  return {
    async restartWithoutIndex(nodes: readonly ClusterNode[]): Promise<void> {
      await Promise.all(nodes.map((node) => node.kill('SIGTERM')));
      for (const node of nodes) {
        for (const group of node.storedGroups())
          rmSync(join(cluster.dataDir, `node-${node.actor}/groups/${group}/index`), { recursive: true, force: true });
        held.set(node.actor, 'first');
      }
      await cluster.start();
      for (const node of nodes) await until('the build is reported', () => isBuilding(node));
    },
    hold: ({ actor }: ClusterNode) => held.set(actor, 'held'),
    release: ({ actor }: ClusterNode) => held.delete(actor),
    fail: ({ actor }: ClusterNode) => held.set(actor, 'failing'),
  };
}

export async function isBuilding(node: ClusterNode): Promise<boolean> {
  return PROGRESS.test((await node.http('/readyz'))?.text ?? '');
}

export async function fill(client: FlotillaClient): Promise<void> {
  for (let order = 0; order < ORDERS; order++) await client.produce({ namespace: `/orders/${order}/placed` });
}

/** Starts each kind of reader on a single node, and holds its build until the client's timeout has passed twice. */
export async function checkReadersOutlastBuild(context: TestContext, cluster: Cluster, library: typeof clientModule) {
  const [builds, node] = [holdBuilds(context, cluster), cluster.node(1)];
  await fill(cluster.client());
  await builds.restartWithoutIndex([node]);
  const client = new library.FlotillaClient({ hosts: node.address, timeoutMs: 2000 });
  const typed = client.typed(library.defineEvents({ '/orders/50/{step}': {} }));
  const [glob, stop] = ['/*/50/placed', new AbortController()];
  const { signal } = stop;
  const read = async (options: object) => (await Array.fromAsync(client.read({ glob, ...options })))[0].namespace;
  const first = (consumer, nameOf) =>
    new Promise((resolve, reject) => consumer.run((input) => resolve(nameOf(input)), { signal }).catch(reject));
  const load = (options: object) => client.aggregate('/orders/50', '', (_, event) => event.namespace, options).read();
  const readers = {
    forwards: read({}),
    backwards: read({ backwards: true }),
    last: read({ last: 1 }),
    latest: read({ latest: true }),
    tail: read({ tail: true, limit: 1 }),
    tailOfLast: read({ tail: true, last: 1, limit: 1 }),
    tailOfLatest: read({ tail: true, latest: true, last: 1, limit: 1 }),
    aggregate: load({}),
    aggregateWithSnapshots: load({ snapshot: { name: 'name', version: 1 } }),
    projection: first(client.projection('plain', { glob }), ([event]) => event.namespace),
    worker: first(client.group('plain', { glob }), ({ event }) => event.namespace),
    typedProjection: first(typed.projection('typed'), ([event]) => event.namespace),
    typedWorker: first(typed.group('typed'), ({ event }) => event.namespace),
  };
  const results = Object.entries(readers).map(async ([name, result]) => `${name} ${await result.catch(String)}`);
  try {
    for (let round = 0; round < 2; round++) await assert.rejects(Array.fromAsync(client.namespaces()));
    builds.release(node);
    assert.deepEqual(
      await Promise.all(results),
      Object.keys(readers).map((name) => `${name} /orders/50/placed`),
    );
  } finally {
    stop.abort();
    await client.close();
  }
}
