/** The cluster state in Raft group 0, and the reconcilers that make replicas, configurations and leaders match it. */

export { CLUSTER_GROUP, CLUSTER_GROUP_NAME, Cluster } from './cluster.js';
export { type MemberReport, nextCommand } from './cluster-reconciler.js';
export { changesOf } from './membership-reconciler.js';
export { QuarantineMonitor } from './quarantine-monitor.js';
export { deletedGroups, NO_MEMBERS } from './replica-reconciler.js';
export { ClusterReplicaLost, MACHINES, missingGroups, Replication, type ReplicationOptions } from './replication.js';
