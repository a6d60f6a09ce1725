/** Implements a stream on top of a Raft group: appends, lookups, retention, consumer groups and scheduled delivery. */

export { LinkCollection } from './added-tags/link-collection.js';
export { sampleTag } from './added-tags/tag-sample.js';
export { isUnguarded } from './append/dot-guard.js';
export { refuseMisspelledKeywords } from './append/misspelled-keywords.js';
export type { Erasure } from './base/erasure.js';
export type { IndexRequest, IndexResponse, IndexTransport } from './base/index-transport.js';
export * from './base/ports.js';
export {
  DEFAULT_GROUP,
  incarnationOf,
  lostEventError,
  retryIfOvertaken,
  type StreamGroup,
} from './base/stream-group.js';
export type { BacklogStats, TenantBacklog } from './consumers/backlog/backlog.js';
export type { NewKinds } from './consumers/backlog/passed-events.js';
export type {
  ConsumerHandle,
  ConsumerPort,
  Delivery,
  Nack,
  Settlement,
  WorkerJoin,
  WorkerJoined,
} from './consumers/base/consumer.js';
export { ExpiredDeliveries } from './consumers/base/consumer.js';
export type { Job, JobDetails, JobInfo } from './consumers/base/jobs.js';
export { outcomesIn } from './consumers/base/ledger-filter.js';
export type { ConsumerGroupStats } from './consumers/consumers.js';
export type { JobWatch } from './consumers/outcomes/job-watch.js';
export { unknownGroup } from './consumers/running/local-group.js';
export type { PullLimits } from './consumers/running/pull-consumer.js';
export type { StreamObserver } from './context/observers.js';
export type { BackupHold } from './context/stream-options.js';
export type { StreamLog, StreamStorage } from './context/stream-storage.js';
export { BlankLedger, countLost, describeLost } from './erasure/blank-ledger.js';
export { copiedEvent, ErasureMatcher, selectsOccurrences } from './erasure/matcher.js';
export { PurgeProof } from './erasure/purge-proof.js';
export { asRestored, countBlanks, findingBlanks, purgeRecord, purgingRecord } from './erasure/purged-record.js';
export type { PurgeProgress } from './erasure/purger.js';
export { mayQuoteEvents } from './erasure/quoting-records.js';
export {
  type CopiedMatches,
  FORWARDABLE,
  IndexNotReady,
  lacksIndex,
  needsIndex,
  type Search,
} from './event-index/index.js';
export type { SaveOutcome } from './lookup/aggregate-snapshots.js';
export type { Descendant } from './lookup/descendant-search.js';
export type { Ancestor } from './lookup/descendants.js';
export type { LastBatch, LocatedEvent } from './lookup/event-lookup.js';
export { onlyNames } from './lookup/namespace-search.js';
export { selected } from './lookup/selected.js';
export type { Listener, ListenerDelivery, NonDurableBatch } from './matching/listeners.js';
export type { MatchStep } from './matching/matches.js';
export { unknownChannel } from './matching/subscribers.js';
export type { Subscription } from './matching/subscription.js';
export type { FailureInfo, ProjectionHealth, RunningBatch } from './projections/projection-monitor.js';
export { timingRefusalOf } from './schedule/cron-dialects.js';
export { exceedsRateLimit, isMoreFrequent } from './schedule/frequency.js';
export { parseRecurringEvent, type RecurringDefinition } from './schedule/recurring-definition.js';
export type { RecurringTarget } from './schedule/recurring-schedules.js';
export type { ScheduledState } from './schedule/scheduler.js';
export { type OpenedProducer, Stream } from './stream.js';
export { type HostedStream, StreamHost } from './stream-host.js';
