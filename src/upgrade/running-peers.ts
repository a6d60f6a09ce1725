import { FlotillaError, type Member, VERSION_4 } from '../base/index.js';
import { fetchIntroduction, RpcDiscoveryClient } from '../peer/index.js';

export interface LegacyCluster {
  readonly clusterId: string;
  readonly self: Member;
  readonly others: readonly Member[];
}

/**
 * Rejects with UPGRADE_NEEDED if another member still runs 0.1.0a, so that the operator can restart this node with
 * that release. Safety does not depend on this check: to Raft, members on different protocols are merely partitioned.
 */
export async function requireLegacyPeersStopped(cluster: LegacyCluster, peers: readonly string[]): Promise<void> {
  const { clusterId, self, others } = cluster;
  if (others.length === 0) return;
  const addresses = [...new Set([...others.map(({ address }) => address), ...peers])];
  // That release has no TLS.
  const client = new RpcDiscoveryClient(undefined);
  const answers = await Promise.allSettled(
    addresses.map((address) => fetchIntroduction(client, address, self, clusterId)),
  );
  client.keep(new Set());
  const running = answers
    .flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []))
    .filter((peer) => peer.clusterId === clusterId && peer.versions.highest < VERSION_4)
    .map((peer) => `actor ${peer.self.actor} (${peer.self.address})`);
  if (running.length === 0) return;
  throw new FlotillaError(
    'UPGRADE_NEEDED',
    `release 0.1.0a is still running on ${[...new Set(running)].join(', ')}. All nodes must be stopped for this ` +
      'upgrade: stop them, then start each with the new version. No data was changed',
  );
}
