import { FlotillaError, type Member } from '../base/index.ts';
import type { ChannelSecurity } from '../grpc-transport/index.ts';
import { BASELINE, versionHas } from '../operations/index.ts';
import { fetchIntroduction, RpcDiscoveryClient, unsupportedRelease } from '../peer/index.ts';
import { readIdentity, readKnownMembers } from '../storage/directory/index.ts';
import { guardedVersionOf, unlessDataLoss } from '../storage/disk/index.ts';
import { nodeDisk } from '../storage/index.ts';

/** A cluster as a node's directory records it. */
export interface StoredCluster {
  readonly clusterId: string;
  readonly self: Member;
  readonly others: readonly Member[];
}

/** Returns a directory's cluster if its members may still run an unsupported release. It writes nothing. */
export async function clusterBeforeBaseline(nodePath: string): Promise<StoredCluster | undefined> {
  const identity = await unlessDataLoss(readIdentity(nodePath));
  if (identity === undefined || versionHas(guardedVersionOf(identity), BASELINE)) return undefined;
  // The migration from 0.1.0a, which had no keys, finds the members in the log.
  if (identity.secret === undefined) return undefined;
  return await unlessDataLoss(readKnownMembers(nodeDisk, nodePath));
}

/**
 * Rejects with UPGRADE_NEEDED if another member still runs an unsupported release, so that the operator can restart
 * this node with that release. Safety does not depend on this check: to Raft, a refused member is merely partitioned.
 */
export async function requireOlderPeersStopped(
  { clusterId, self, others }: StoredCluster,
  peers: readonly string[],
  security?: ChannelSecurity,
): Promise<void> {
  if (others.length === 0) return;
  const addresses = [...new Set([...others.map(({ address }) => address), ...peers])];
  const client = new RpcDiscoveryClient(security);
  const answers = await Promise.allSettled(
    addresses.map((address) => fetchIntroduction(client, address, self, clusterId)),
  );
  client.keep(new Set());
  const running = answers
    .flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []))
    .filter((peer) => peer.clusterId === clusterId && peer.versions.highest < BASELINE.version)
    .map((peer) => `actor ${peer.self.actor} (${peer.self.address})`);
  if (running.length === 0) return;
  throw new FlotillaError(
    'UPGRADE_NEEDED',
    `${unsupportedRelease([...new Set(running)].join(', '))}. No data was changed`,
  );
}
