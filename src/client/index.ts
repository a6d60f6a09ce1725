/** The public API of the TypeScript client. */

export type { GroupRateLimit, JobState, RecurringPause, RetentionHold, UnfinishedState } from '../base/index.ts';
export {
  type Action,
  type ErrorCode,
  type ErrorReason,
  type Finding,
  FlotillaError,
  type Permission,
  type Role,
} from '../base/index.ts';
export type { EventJson, NonDurableEventJson, StreamAncestor, UntimedEventJson } from '../codecs/index.ts';
export type { ListedRun, RunError, RunInfo, RunState, SignalInfo, StepInfo, Stored } from '../tasks/index.ts';
export {
  Access,
  type AccessOptions,
  type AccountInfo,
  type AccountWebhook,
  type ChangedApiKey,
  type Grant,
  type KeyChanges,
  type NewApiKey,
  type NewToken,
  type Revocation,
  type RevocationOptions,
  type RotationOptions,
  type TokenOptions,
} from './admin/access.ts';
export type { BackupStatus, StreamBackupStatus } from './admin/backup-status.ts';
export { Channel, type ChannelInfo } from './admin/channel.ts';
export type { DiagnoseOptions } from './admin/diagnostics.ts';
export type { BackupPurge } from './admin/erasure.ts';
export {
  type ErasedRanges,
  type EraseOptions,
  Erasure,
  type ErasureSelector,
  type PurgedOptions,
  type ReplicaPurge,
} from './admin/erasure.ts';
export type { PageOptions } from './admin/list-page.ts';
export type { BalanceOptions, NodeStatus, QuarantinedReplica, StreamMove } from './admin/members.ts';
export type { RecordedDefinition, RecordedTag } from './admin/recorded-definitions.ts';
export { type RecurringInfo, type RecurringOptions, RecurringSchedule } from './admin/recurring.ts';
export type { ScheduledOptions, ScheduledState } from './admin/schedule.ts';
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
} from './admin/streams.ts';
export {
  type SecretOptions,
  Webhook,
  type WebhookAttempt,
  type WebhookChanges,
  type WebhookInfo,
  type WebhookOptions,
} from './admin/webhook.ts';
export { Aggregate, type LoadOptions, type StateOptions } from './aggregates/aggregate.ts';
export type { ChangeReceipt } from './aggregates/change-receipt.ts';
export type { ChangeOptions, CommandOptions, Decide } from './aggregates/command.ts';
export type { Aggregates, JointReceipt, StatesOf } from './aggregates/joint-change.ts';
export type { Loaded } from './aggregates/load.ts';
export type { AggregateOptions, Evolve } from './aggregates/model.ts';
export type { AggregateScope } from './aggregates/scope.ts';
export type { SnapshotOptions } from './aggregates/snapshot-options.ts';
export { FlotillaClient } from './client.ts';
export type { ClientOptions } from './client-options.ts';
export type { CallOptions } from './connection/signals.ts';
export { ConsumerGroup, type RunOptions } from './consumers/consumer-group.ts';
export { Delivery, type RetryOptions } from './consumers/delivery.ts';
export type { LoopOptions } from './consumers/delivery-loop.ts';
export type { GroupInfo, GroupMember } from './consumers/group-info.ts';
export type { GroupJob, JobFailure, JobInfo, JobSelection, JobsOptions } from './consumers/group-jobs.ts';
export type { GroupChanges, GroupOptions, GroupStart } from './consumers/group-options.ts';
export type { EnqueueOptions } from './consumers/job-producer.ts';
export type { JobWaitOptions } from './consumers/job-waits.ts';
export type { ParkedEvent, ParkedOptions, UnparkOptions } from './consumers/parked-events.ts';
export type { Fairness, OrderKey, QueueInfo, QueueOptions, TenantInfo } from './consumers/queue-options.ts';
export type { ReleaseOptions } from './consumers/release-options.ts';
export type {
  ImportDifference,
  ImportInfo,
  ImportOptions,
  ImportReceiver,
  ImportReport,
  ImportRow,
  ImportSource,
  ImportVerification,
} from './imports/import-types.ts';
export type { StandardSchema } from './options/standard-schema.ts';
export type { DerivedTags, TagValues } from './options/tag-types.ts';
export type { AppendConditions, AppendOptions, ExpectedLast } from './produce/append-options.ts';
export type { EventInput } from './produce/event-input.ts';
export { Producer } from './produce/producer.ts';
export { Receipt } from './produce/receipt.ts';
export type { TypedAppendOptions } from './produce/typed-query.ts';
export { type CheckpointStoreDefinition, defineCheckpointStore } from './projections/checkpoint-store.ts';
export { type PostgresCheckpointOptions, postgresCheckpoint } from './projections/postgres-checkpoint.ts';
export type { PostgresPool, PostgresTransaction } from './projections/postgres-transaction.ts';
export { Projection } from './projections/projection.ts';
export type { ProjectionFailure, ProjectionInfo, ProjectionState } from './projections/projection-info.ts';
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
} from './projections/projection-options.ts';
export {
  SqliteCheckpoint,
  type SqliteCheckpointOptions,
  type SqliteDatabase,
  sqliteCheckpoint,
} from './projections/sqlite-checkpoint.ts';
export { Event, EventIterator } from './read/event.ts';
export type { FilterOptions, QueryItem } from './read/filter-options.ts';
/** @internal */
export type { LogStart } from './read/log-read.ts';
export type { NamespaceSummary, NamespacesOptions } from './read/namespaces.ts';
export type { ReadOptions, ReadStarted } from './read/read-options.ts';
export type { Trace, TracedEvent, TraceOptions } from './read/trace.ts';
export {
  type DraftOptions,
  defineTask,
  type SignalSchemas,
  TaskDefinition,
  type TaskDraft,
  type TaskOptions,
} from './tasks/definition.ts';
export { Permanent, RetryAfter, StepFailed } from './tasks/errors.ts';
export type { ProgressOptions, ProgressUpdate } from './tasks/progress.ts';
export { Restart } from './tasks/restart.ts';
export { type RetryRunOptions, Run, type SendOptions, type SignalDraftOptions } from './tasks/run.ts';
export type { SignalValues, StepContext, Steps, TaskHandler } from './tasks/steps.ts';
export { type ListRunsOptions, type StartOptions, Task, type WorkOptions } from './tasks/task.ts';
export {
  AggregateDefinition,
  type AggregateKey,
  type AggregateRules,
  type EntityScope,
} from './typed/aggregate-definition.ts';
export { defineEvents, EventDefinitions, type EventOf, type InputOf, type StateOf } from './typed/event-definitions.ts';
export type { EventDefinition } from './typed/event-kind.ts';
export type { CreatedEvent, EventSchemas, TypedEvent, TypedEventInput } from './typed/event-types.ts';
export type {
  MigrateOptions,
  MigrationChange,
  MigrationProblem,
  MigrationProgress,
  MigrationReport,
} from './typed/migration/migration-report.ts';
export { type ClientOf, TypedClient } from './typed/typed-client.ts';
export { TypedEvents } from './typed/typed-events.ts';
export { TypedProducer } from './typed/typed-producer.ts';
export type { Upcast } from './typed/versions.ts';
