/** The public API of the TypeScript client. */

export type { GroupRateLimit, JobState, RecurringPause, RetentionHold, UnfinishedState } from '../base/index.js';
export {
  type Action,
  type ErrorCode,
  type ErrorReason,
  type Finding,
  FlotillaError,
  type Permission,
  type Role,
} from '../base/index.js';
export type { EventJson, NonDurableEventJson, StreamAncestor, UntimedEventJson } from '../codecs/index.js';
export {
  Access,
  type AccessOptions,
  type AccountInfo,
  type AccountWebhook,
  type Grant,
  type NewApiKey,
  type NewToken,
  type Revocation,
  type RevocationOptions,
  type RotationOptions,
  type TokenOptions,
} from './admin/access.js';
export type { BackupStatus, StreamBackupStatus } from './admin/backup-status.js';
export { Channel, type ChannelInfo } from './admin/channel.js';
export type { DiagnoseOptions } from './admin/diagnostics.js';
export type { BackupPurge } from './admin/erasure.js';
export {
  type ErasedRanges,
  type EraseOptions,
  Erasure,
  type ErasureSelector,
  type PurgedOptions,
  type ReplicaPurge,
} from './admin/erasure.js';
export type { PageOptions } from './admin/list-page.js';
export type { BalanceOptions, NodeStatus, QuarantinedReplica, StreamMove } from './admin/members.js';
export type { RecordedDefinition, RecordedTag } from './admin/recorded-definitions.js';
export { type RecurringInfo, type RecurringOptions, RecurringSchedule } from './admin/recurring.js';
export type { ScheduledOptions, ScheduledState } from './admin/schedule.js';
export type {
  EventSchema,
  NewStreamOptions,
  Replica,
  RetentionPreview,
  SetStreamOptions,
  StreamChanges,
  StreamInfo,
  StreamSettings,
  StreamSummary,
} from './admin/streams.js';
export {
  type SecretOptions,
  Webhook,
  type WebhookAttempt,
  type WebhookChanges,
  type WebhookInfo,
  type WebhookOptions,
} from './admin/webhook.js';
export { Aggregate, type LoadOptions, type StateOptions } from './aggregates/aggregate.js';
export type { ChangeReceipt } from './aggregates/change-receipt.js';
export type { ChangeOptions, CommandOptions, Decide } from './aggregates/command.js';
export type { Aggregates, JointReceipt, StatesOf } from './aggregates/joint-change.js';
export type { Loaded } from './aggregates/load.js';
export type { AggregateOptions, Evolve } from './aggregates/model.js';
export type { AggregateScope } from './aggregates/scope.js';
export type { SnapshotOptions } from './aggregates/snapshot-options.js';
export { FlotillaClient } from './client.js';
export type { ClientOptions } from './client-options.js';
export type { CallOptions } from './connection/signals.js';
export { ConsumerGroup, type RunOptions } from './consumers/consumer-group.js';
export { Delivery, type RetryOptions } from './consumers/delivery.js';
export type { LoopOptions } from './consumers/delivery-loop.js';
export type { GroupInfo, GroupMember } from './consumers/group-info.js';
export type { GroupJob, JobFailure, JobInfo, JobSelection, JobsOptions } from './consumers/group-jobs.js';
export type { GroupChanges, GroupOptions, GroupStart } from './consumers/group-options.js';
export type { EnqueueOptions } from './consumers/job-producer.js';
export type { JobWaitOptions } from './consumers/job-waits.js';
export type { ParkedEvent, ParkedOptions, UnparkOptions } from './consumers/parked-events.js';
export type { Fairness, OrderKey, QueueInfo, QueueOptions, TenantInfo } from './consumers/queue-options.js';
export type { ReleaseOptions } from './consumers/release-options.js';
export type {
  ImportDifference,
  ImportInfo,
  ImportOptions,
  ImportReceiver,
  ImportReport,
  ImportRow,
  ImportSource,
  ImportVerification,
} from './imports/import-types.js';
export type { DerivedTags, TagValues } from './options/tag-types.js';
export type { AppendConditions, AppendOptions, ExpectedLast } from './produce/append-options.js';
export type { EventInput } from './produce/event-input.js';
export { Producer } from './produce/producer.js';
export { Receipt } from './produce/receipt.js';
export type { TypedAppendOptions } from './produce/typed-query.js';
export { type CheckpointStoreDefinition, defineCheckpointStore } from './projections/checkpoint-store.js';
export { type PostgresCheckpointOptions, postgresCheckpoint } from './projections/postgres-checkpoint.js';
export type { PostgresPool, PostgresTransaction } from './projections/postgres-transaction.js';
export { Projection } from './projections/projection.js';
export type { ProjectionFailure, ProjectionInfo, ProjectionState } from './projections/projection-info.js';
export type {
  CheckpointStore,
  ProjectionContext,
  ProjectionErrorContext,
  ProjectionHandler,
  ProjectionOptions,
  ProjectionProgress,
  ProjectionRunOptions,
  ProjectionWaitOptions,
  RebuildOptions,
} from './projections/projection-options.js';
export { Event, EventIterator } from './read/event.js';
export type { FilterOptions, QueryItem } from './read/filter-options.js';
/** @internal */
export type { LogStart } from './read/log-read.js';
export type { NamespaceSummary, NamespacesOptions } from './read/namespaces.js';
export type { ReadOptions, ReadStarted } from './read/read-options.js';
export type { Trace, TracedEvent, TraceOptions } from './read/trace.js';
export {
  AggregateDefinition,
  type AggregateKey,
  type AggregateRules,
  type EntityScope,
} from './typed/aggregate-definition.js';
export { defineEvents, EventDefinitions, type EventOf, type InputOf, type StateOf } from './typed/event-definitions.js';
export type { EventDefinition } from './typed/event-kind.js';
export type { CreatedEvent, EventSchemas, TypedEvent, TypedEventInput } from './typed/event-types.js';
export type {
  MigrateOptions,
  MigrationChange,
  MigrationProblem,
  MigrationProgress,
  MigrationReport,
} from './typed/migration/migration-report.js';
export type { StandardSchema } from './typed/standard-schema.js';
export { type ClientOf, TypedClient } from './typed/typed-client.js';
export { TypedEvents } from './typed/typed-events.js';
export { TypedProducer } from './typed/typed-producer.js';
export type { Upcast } from './typed/versions.js';
