/** Checks stored formats and migrates data from earlier releases. */

export { bootstrapCheckpoint } from './bootstrap-checkpoint.ts';
export { ClusterBootstrap } from './cluster-bootstrap.ts';
export { requireKnownFormats } from './known-formats.ts';
export { legacyMembersOf } from './legacy-members.ts';
export { migrateDirectory, needsMigration } from './migrate-directory.ts';
export { clusterBeforeBaseline, requireOlderPeersStopped } from './running-peers.ts';
