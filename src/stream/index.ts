/** Implements a stream on top of a Raft group: appends, lookups, retention, consumer groups and scheduled delivery. */

export { LinkCollection } from './added-tags/link-collection.js';
export { sampleTag } from './added-tags/tag-sample.js';
export type { SaveOutcome } from './aggregate-snapshots.js';
export type { BacklogStats } from './consumers/backlog.js';
export type { ConsumerHandle, ConsumerPort, Delivery, Nack, Settlement } from './consumers/consumer.js';
export { ExpiredDeliveries } from './consumers/consumer.js';
export type { ConsumerGroupStats } from './consumers/consumers.js';
export type { Job } from './consumers/jobs.js';
export { outcomesIn } from './consumers/ledger-filter.js';
export { unknownGroup } from './consumers/local-group.js';
export type { NewKinds } from './consumers/passed-events.js';
export type { PullLimits } from './consumers/pull-consumer.js';
export { selected } from './consumers/selected.js';
export type { Descendant } from './descendant-search.js';
export type { Ancestor } from './descendants.js';
export { BlankLedger, countLost, describeLost } from './erasure/blank-ledger.js';
export type { Erasure } from './erasure/erasure.js';
export { copiedEvent, ErasureMatcher, selectsOccurrences } from './erasure/matcher.js';
export { PurgeProof } from './erasure/purge-proof.js';
export { asRestored, countBlanks, findingBlanks, purgeRecord, purgingRecord } from './erasure/purged-record.js';
export type { PurgeProgress } from './erasure/purger.js';
export { mayQuoteEvents } from './erasure/quoting-records.js';
export { FORWARDABLE, IndexNotReady, lacksIndex, needsIndex, type Search } from './event-index/index.js';
export type { LastBatch, LocatedEvent } from './event-lookup.js';
export type { Listener, ListenerDelivery, NonDurableBatch } from './listeners.js';
export type { MatchStep } from './matching/matches.js';
export type { Subscription } from './matching/subscription.js';
export { onlyNames } from './namespace-search.js';
export * from './ports.js';
export type { FailureInfo, ProjectionHealth, RunningBatch } from './projections/projection-monitor.js';
export { cronWarningOf, timingRefusalOf, weekdayWarningOf } from './schedule/cron-dialects.js';
export { exceedsRateLimit } from './schedule/frequency.js';
export { parseRecurringEvent, type RecurringDefinition } from './schedule/recurring-definition.js';
export type { RecurringTarget } from './schedule/recurring-schedules.js';
export type { ScheduledState } from './schedule/scheduler.js';
export { type OpenedProducer, Stream } from './stream.js';
export {
  type BackupHold,
  DEFAULT_GROUP,
  incarnationOf,
  lostEventError,
  retryIfOvertaken,
  type StreamGroup,
  type StreamObserver,
} from './stream-group.js';
export { type HostedStream, StreamHost } from './stream-host.js';
export { unknownChannel } from './subscribers.js';
