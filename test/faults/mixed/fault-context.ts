import assert from 'node:assert/strict';
import type { Random } from '../../../src/base/index.ts';
import type { Cluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import type { AgedHistory } from './aged-history.ts';
import type { NetworkProcess } from './network-process.ts';
import type { Workload } from './workload.ts';

/** The context in which a fault is injected. */
export interface FaultContext {
  readonly cluster: Cluster;
  readonly network: NetworkProcess;
  readonly workload: Workload;
  readonly history: AgedHistory | undefined;
  readonly victim: ClusterNode;
  readonly random: Random;
  readonly streams: number;
}

export function pick<Item>(random: Random, items: readonly Item[]): Item {
  return items[Math.floor(random() * items.length)] ?? assert.fail('cannot pick from an empty list');
}
