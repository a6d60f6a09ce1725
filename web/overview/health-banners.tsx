import type { VNode } from 'preact';
import { Banner } from '../ui/feedback.tsx';
import { plural } from '../ui/format.ts';
import { type Cluster, type ClusterNode, isDiskFull } from './cluster.ts';

const LIST = new Intl.ListFormat('en');

function subject(nodes: readonly ClusterNode[]): string {
  const ids = LIST.format(nodes.map(({ actorId }) => String(actorId)));
  return nodes.length === 1 ? `Node ${ids} is` : `Nodes ${ids} are`;
}

export function HealthBanners({ cluster: { nodes, activity, hasOutage } }: { cluster: Cluster }): VNode {
  const down = nodes.filter(({ reachable }) => !reachable);
  const quarantined = nodes.flatMap(({ quarantinedReplicas }) => quarantinedReplicas).length;
  const full = nodes.filter(isDiskFull);
  const { count = 0, names = [] } = activity?.unavailableStreams ?? {};
  return (
    <>
      {activity === undefined && (
        <Banner tone="warning">
          <strong>This node is not ready.</strong> It is starting, or waiting for its peers.
        </Banner>
      )}
      {hasOutage && (
        <Banner tone="bad">
          <strong>No quorum for {plural(count, 'stream')}:</strong> {names.join(', ')}
          {count > names.length && ' and others'}. Writes resume when a majority of the replicas is reachable.
        </Banner>
      )}
      {down.length > 0 && (
        <Banner tone="warning">
          <strong>{subject(down)} down.</strong> No response from {LIST.format(down.map(({ address }) => address))}.
        </Banner>
      )}
      {quarantined > 0 && (
        <Banner tone="warning">
          <strong>{plural(quarantined, 'corrupt replica')} quarantined.</strong> The overview has the details.
        </Banner>
      )}
      {full.length > 0 && (
        <Banner tone="bad">
          <strong>{subject(full)} out of disk space.</strong> Free up space or reduce retention.
        </Banner>
      )}
    </>
  );
}
