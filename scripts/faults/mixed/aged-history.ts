import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { cpSync } from 'node:fs';
import { Shop } from '../../../bench/aged/shop.js';
import { type AgedStoreOptions, cachedAgedStore } from '../../../bench/aged/store.js';
import type { FlotillaClient } from '../../../src/client/index.js';
import type { Cluster } from '../../../test/support/processes/cluster.js';
import type { ClusterNode } from '../../../test/support/processes/cluster-node.js';
import { until } from '../../../test/support/until.js';
import { SETTLE_MS } from './settled.js';
import type { Position } from './stream-ledger.js';

/** The additional time that the first two joins may take. */
const JOIN_MS_PER_COMMAND = 2;

/** The events that the stream `default` had before the run. */
export interface AgedHistory {
  readonly end: Position;
  /** Checks that every node returns them unchanged, from its log and from its index. */
  verify(): Promise<void>;
}

/** Starts the first node on a copy of an aged store, and waits until the others have joined it. */
export async function startOnAgedStore(cluster: Cluster, options: AgedStoreOptions): Promise<AgedHistory> {
  const { ca, identity } = cluster.key;
  const connect = ({ address }: ClusterNode): FlotillaClient =>
    cluster.client({ hosts: address, ca, identity, discover: false, timeoutMs: SETTLE_MS });
  cpSync(await cachedAgedStore(options), cluster.dataDir, { recursive: true, preserveTimestamps: true });
  cluster.node(1).start();
  await cluster.ready();
  await using first = connect(cluster.node(1));
  const { lastId, nextCounter } = await first.stream();
  const end = { id: lastId ?? undefined, counter: nextCounter - 1 };
  const shop = new Shop(options.commands);
  const expected = await digestsOf(first, shop, end);
  await cluster.start();
  const haveJoined = async (): Promise<boolean> =>
    (await first.stream()).replicas.filter(({ voter }) => voter).length === cluster.nodes.length;
  await until('all nodes vote', haveJoined, { timeoutMs: SETTLE_MS + JOIN_MS_PER_COMMAND * options.commands });
  const verify = async (): Promise<void> => {
    for (const node of cluster.nodes)
      assert.deepEqual(
        await digestsOf(connect(node), shop, end),
        expected,
        `the history on node ${node.actor} differs`,
      );
  };
  return { end, verify };
}

async function digestsOf(client: FlotillaClient, shop: Shop, end: Position): Promise<string[]> {
  const tags = [shop.sampleTag, 'currency:EUR', ...shop.erasedTags];
  const digests: string[] = [];
  for (const filter of [{}, { glob: '/orders/*/refunded' }, ...tags.map((tag) => ({ tags: [tag] }))]) {
    const hash = createHash('sha256');
    for await (const events of client.readBatches({ ...filter, endAt: end.id }))
      for (const event of events)
        hash.update(
          JSON.stringify([event.id, event.namespace, event.type, event.tags, [...event.metadata], event.text()]),
        );
    digests.push(`${JSON.stringify(filter)} ${hash.digest('hex')}`);
  }
  return digests;
}
