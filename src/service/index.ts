export { type Caller, unrestricted } from '../base/index.js';
export type { AccessUseCases } from './access.js';
export { authenticate } from './authenticate.js';
export { authorize } from './authorize.js';
export type { BackupUseCases, LogPart, LogRequest } from './backup.js';
export type { CreateStreamRequest, StreamSummary } from './catalogue.js';
export type { ChannelUseCases, NewChannel } from './channels.js';
export {
  type AskNode,
  type ClusterStatus,
  type ClusterUseCases,
  type ClusterView,
  type NodeRole,
  type NodeStatus,
  roleOf,
} from './cluster.js';
export type { EventUseCases, GetRequest, OpenedAs } from './events.js';
export type { GroupInfo, GroupStart, NewGroupSettings } from './group-info.js';
export type * from './group-member.js';
export type * from './groups.js';
export {
  type Arrival,
  type BatchContent,
  checkBatch,
  firstSentAfter,
  type NewBatch,
  type Receipt,
} from './intake.js';
export type * from './member-messages.js';
export { handOver, type MembersView, takeInMember } from './members.js';
export type * from './produce-messages.js';
export { RateLimits } from './rate-limits.js';
export type { Consistency, ReadPart, ReadRequest, ReadSink, ReadStarted, Sink } from './read-request.js';
export type { Allowance, NewAllowance } from './reading.js';
export type { Relay } from './relayed-calls.js';
export type { CopyPart, RestoreUseCases } from './restore.js';
export { Service, type ServiceObserver, type ServiceOptions } from './service.js';
export type { StatusEvent } from './status-events.js';
export type {
  NamespaceSummary,
  NamespacesRequest,
  StreamInfo,
  StreamUseCases,
} from './stream-use-cases.js';
export { StreamElsewhere, type Streams } from './streams.js';
export type { Subscribed } from './subscriptions.js';
export type { TokenUseCases } from './tokens.js';
export type { TracedEvent, TracePart, TraceRequest, TraceUseCases } from './traces.js';
export type * from './webhooks.js';
