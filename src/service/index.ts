/** Implements the transport-independent operations of the API, including authorization, validation and routing. */

export { type Caller, unrestricted } from '../base/index.js';
export type { AccessUseCases } from './access.js';
export type { AggregateUseCases } from './aggregates/aggregates.js';
export { accountExists } from './auth/account-ref.js';
export { authenticate } from './auth/authenticate.js';
export { RateLimits } from './auth/rate-limits.js';
export type { BackupUseCases, LogPart, LogRequest } from './backup/backup.js';
export type { BackupProgress } from './backup/backup-progress.js';
export { type CatalogueBackup, catalogueCopyOf } from './backup/catalogue-backup.js';
export type { CopyPart, RestoreUseCases } from './backup/restore.js';
export type * from './cluster/backup-agent.js';
export {
  type ClusterStatus,
  type ClusterUseCases,
  type ClusterView,
  type FetchNodeStatus,
  type NodeRole,
  type NodeStatus,
  roleOf,
} from './cluster/cluster.js';
export type { StatusEvent } from './cluster/status-events.js';
export type { GroupInfo, GroupStart, NewGroupSettings } from './consumers/group-info.js';
export { backlogOf, parkedLossOf } from './consumers/group-info.js';
export type * from './consumers/group-member.js';
export type * from './consumers/groups.js';
export type * from './consumers/member-messages.js';
export type { JobResponse } from './consumers/responses.js';
export type { Subscribed } from './consumers/subscriptions.js';
export type * from './consumers/webhooks.js';
export { authorize, requireAnyPermission } from './context/authorize.js';
export { addMember, type MembersView, transferAndWait } from './context/members.js';
export type { Relay } from './context/relayed-calls.js';
export type { Sink } from './context/sink.js';
export { NoLocalReplicaError, type Streams } from './context/streams.js';
export type { DiagnosticsUseCases, NodeReports } from './diagnostics/diagnostics.js';
export type { NodeReport } from './diagnostics/survey.js';
export type { ErasureUseCases, QuarantinedCopies } from './erasure/erasures.js';
export type { EventUseCases, GetRequest } from './events.js';
export {
  type Arrival,
  type BatchContent,
  checkBatch,
  firstSentAfter,
  type NewBatch,
  type Receipt,
} from './produce/append-admission.js';
export { labelChecksOf } from './produce/label-check.js';
export type * from './produce/produce-messages.js';
export type { ProjectionStatus } from './projections/projection-status.js';
export type { ProjectionUseCases } from './projections/projections.js';
export type { ChannelUseCases } from './read/channels.js';
export type { Consistency, ReadPart, ReadRequest, ReadSink, ReadStarted } from './read/read-request.js';
export { ReadResources, type ScanThreads } from './read/read-resources.js';
export type { Revocation } from './revocation.js';
export type { RecurringStatus } from './schedule/recurring.js';
export type { ScheduleUseCases } from './schedule/schedule.js';
export { Service, type ServiceObserver, type ServiceOptions } from './service.js';
export type { CreateStreamRequest, StreamSummary } from './streams/catalogue.js';
export type { NamespaceSummary } from './streams/namespace-pages.js';
export { namespaceChildren } from './streams/namespace-tree.js';
export type {
  StreamInfo,
  StreamUseCases,
} from './streams/stream-use-cases.js';
export type { TokenUseCases } from './tokens.js';
export type { TracedEvent, TraceRequest, TraceUseCases } from './traces.js';
