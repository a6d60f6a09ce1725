/** Gives Flotilla the history of the aged store, before the service's aggregates are imported. */
import { defaultSegmentBytes } from '../../src/base/index.ts';
import { cachedAgedCluster } from '../aged/operations/seed.ts';
import { cachedAgedStore } from '../aged/store.ts';
import type { ClusterOptions } from '../harness/cluster.ts';

const SEED_TIMEOUT_MS = 1_800_000;

/** Returns the data directory of three nodes, as their own checkout has written it. */
export async function agedClusterOf(
  { checkout, port }: ClusterOptions,
  commands: number,
  cache?: string,
): Promise<string> {
  const segmentBytes = defaultSegmentBytes();
  const store = await cachedAgedStore({ commands, segmentBytes, writtenBy: checkout }, cache);
  const state = { commands, segmentBytes, releases: {} };
  return await cachedAgedCluster(store, { checkout, port }, state, AbortSignal.timeout(SEED_TIMEOUT_MS));
}
