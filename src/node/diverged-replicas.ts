import type { GroupId } from '../base/index.ts';
import { CLUSTER_GROUP, type Replication } from '../cluster/index.ts';
import { DEFAULT_STREAM } from '../event/index.ts';
import type { Divergence } from '../raft-group/index.ts';
import { streamOf } from '../state-machines/cluster/index.ts';
import { DEFAULT_GROUP } from '../stream/index.ts';

/** A replica that has stopped because its leader's log contradicts records that are committed here. */
export interface DivergedReplica {
  /** Undefined for the cluster metadata, and for a stream that this node's catalogue does not list. */
  readonly stream: string | undefined;
  /** What happened, and what the operator should do. */
  readonly report: string;
}

export function divergedReplicas(replication: Replication): DivergedReplica[] {
  return [...replication.groups.all].flatMap(({ id, divergence }) =>
    divergence === undefined ? [] : describeDivergence(replication, id, divergence),
  );
}

export function describeDivergence(
  { cluster }: Replication,
  group: GroupId,
  { leader, index, commitIndex }: Divergence,
): DivergedReplica {
  const stream = group === DEFAULT_GROUP ? DEFAULT_STREAM : streamOf(cluster.state, group)?.name;
  const unnamed = group === CLUSTER_GROUP ? 'the cluster metadata' : `Raft group ${group}`;
  const report =
    `the replica of ${stream === undefined ? unnamed : `stream "${stream}"`} has diverged: its log is committed up ` +
    `to record ${commitIndex}, but the log of the leader, actor ${leader}, differs at record ${index}. Other ` +
    'members have probably lost acknowledged data, of which this node may hold the only copy. The replica has ' +
    'stopped and keeps its data. Stop this node, copy its data directory, and follow "Replica diverged" in ' +
    'docs/operations/runbook.md';
  return { stream, report };
}
