/** The cluster state in Raft group 0, and the reconcilers that make replicas, configurations and leaders match it. */

export { CLUSTER_GROUP, CLUSTER_GROUP_NAME, Cluster } from './cluster.ts';
export { type MemberReport, nextCommand } from './cluster-reconciler.ts';
export { changesOf } from './membership-reconciler.ts';
export { QuarantineMonitor } from './quarantine-monitor.ts';
export { deletedGroups, NO_MEMBERS } from './replica-reconciler.ts';
export { ClusterReplicaLost, MACHINES, missingGroups, Replication, type ReplicationOptions } from './replication.ts';
