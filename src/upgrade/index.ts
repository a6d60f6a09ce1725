/** Checks stored formats and migrates data from earlier releases. */

export { bootstrapCheckpoint } from './bootstrap-checkpoint.js';
export { ClusterBootstrap } from './cluster-bootstrap.js';
export { requireKnownFormats } from './known-formats.js';
export { legacyMembersOf } from './legacy-members.js';
export { migrateDirectory, needsMigration } from './migrate-directory.js';
export { clusterBeforeBaseline, requireOlderPeersStopped } from './running-peers.js';
