/** The replicated state machine of a stream, with its commands and their admission on the leader. */

export * from './aggregate-snapshots.js';
export * from './ancestry.js';
export * from './channels.js';
export * from './commands.js';
export * from './consumers/consumer-groups.js';
export * from './consumers/counter-ranges.js';
export * from './consumers/counter-tree.js';
export * from './consumers/filter-ledger.js';
export * from './consumers/group-records.js';
export * from './consumers/group-state.js';
export * from './consumers/job-failures.js';
export * from './consumers/namespace-cursors.js';
export type { RateUsage, Starts, TenantUsage } from './consumers/rate-usage.js';
export * from './consumers/webhooks.js';
export * from './definitions.js';
export * from './erasure-list.js';
export * from './erasures.js';
export { OutdatedGuard } from './guards.js';
export * from './imports.js';
export type { JobCheck, JobClaim, JobSearch, JobTerms } from './job-claim.js';
export * from './job-rules.js';
export type { BatchBody, KnownBatch } from './known-batches.js';
export { isLegacyState, LEGACY_RULES_END, LEGACY_RULES_START, rulesAfter } from './legacy/index.js';
export * from './log-time.js';
export * from './producers.js';
export * from './projections/projections.js';
export * from './projections/shared-checkpoints.js';
export * from './recent-events.js';
export * from './recent-keys.js';
export * from './removal.js';
export * from './schedule/recurring.js';
export * from './schedule/schedule.js';
export {
  EMPTY_LEDGER,
  SkippedSnapshot,
  type SnapshotLedger,
  snapshotBudget,
  snapshotBytes,
} from './snapshot-ledger.js';
export { STREAM_KIND, StreamAdmission } from './stream-kind.js';
export * from './stream-machine.js';
export * from './tag-links.js';
export * from './validation.js';
