import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { digestsOf } from '../../../bench/aged/digests.ts';
import { Shop } from '../../../bench/aged/shop.ts';
import { type AgedStoreOptions, cachedAgedStore } from '../../../bench/aged/store.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import type { Cluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';
import { SETTLE_MS } from './settled.ts';
import type { Position } from './stream-ledger.ts';

/** The additional time that the first two joins, or an index build, may take. */
const MS_PER_COMMAND = 2;

/** The events that the stream `default` had before the run. */
export interface AgedHistory {
  readonly end: Position;
  /** How long a node may take to copy and index them. */
  readonly buildMs: number;
  /** Checks that these nodes, by default all, return them unchanged from their logs and from their indexes. */
  verify(nodes?: readonly ClusterNode[]): Promise<void>;
}

/** Starts the first node on a copy of an aged store, and waits until the others have joined it. */
export async function startOnAgedStore(cluster: Cluster, options: AgedStoreOptions): Promise<AgedHistory> {
  const { ca, identity } = cluster.key;
  const buildMs = MS_PER_COMMAND * options.commands;
  const connect = ({ address }: ClusterNode): FlotillaClient =>
    cluster.client({ hosts: address, ca, identity, discover: false, timeoutMs: SETTLE_MS + buildMs });
  cpSync(await cachedAgedStore(options), cluster.dataDir, { recursive: true, preserveTimestamps: true });
  cluster.node(1).start();
  await cluster.ready();
  await using first = connect(cluster.node(1));
  const { lastId, nextCounter } = await first.stream();
  const end = { id: lastId ?? undefined, counter: nextCounter - 1 };
  const shop = new Shop(options.commands);
  const expected = await digestsOf(first, shop, end.id);
  await cluster.start();
  const haveJoined = async (): Promise<boolean> =>
    (await first.stream()).replicas.filter(({ voter }) => voter).length === cluster.nodes.length;
  await until('all nodes vote', haveJoined, { timeoutMs: SETTLE_MS + buildMs });
  const verify = async (nodes: readonly ClusterNode[] = cluster.nodes): Promise<void> => {
    for (const node of nodes) {
      await using client = connect(node);
      assert.deepEqual(await digestsOf(client, shop, end.id), expected, `the history on node ${node.actor} differs`);
    }
  };
  return { end, buildMs, verify };
}
