import type { AccessUseCases, TokenUseCases } from './access.js';
import type { AppendAdmission, NewBatch, NonDurableRequest, OpenedAs, ProducerStream, Receipt } from './appends.js';
import type { Call, Caller, StreamingCall } from './calls.js';
import type { ActivityUseCases, ClusterUseCases, DiagnosticsUseCases, RelayedCalls, WriteRequest } from './cluster.js';
import type { GroupUseCases, WebhookUseCases } from './consumers.js';
import type { AggregateUseCases, ProjectionUseCases } from './projections.js';
import type { ChannelUseCases, Event, ReadPart, ReadRequest, ScheduleUseCases, TraceUseCases } from './reads.js';
import type {
  CatalogueBackup,
  ErasureUseCases,
  LogPart,
  LogRequest,
  RestoreUseCases,
  StreamUseCases,
} from './streams.js';

/**
 * A node's transport-independent API. Each operation takes the caller as its first argument, authorizes it before
 * acting, and fails with a FlotillaError.
 */
export interface Service {
  readonly events: EventUseCases;
  readonly streams: StreamUseCases;
  readonly cluster: ClusterUseCases;
  readonly backups: { readonly readLog: StreamingCall<LogRequest, LogPart> };
  readonly catalogueBackup: CatalogueBackup;
  readonly restores: RestoreUseCases;
  readonly groups: GroupUseCases;
  readonly channels: ChannelUseCases;
  readonly webhooks: WebhookUseCases;
  readonly schedule: ScheduleUseCases;
  readonly projections: ProjectionUseCases;
  readonly aggregates: AggregateUseCases;
  readonly erasures: ErasureUseCases;
  readonly relayedCalls: RelayedCalls;
  readonly traces: TraceUseCases;
  readonly access: AccessUseCases;
  readonly tokens: TokenUseCases;
  readonly status: { readonly write: Call<WriteRequest, void> };
  readonly activity: ActivityUseCases;
  readonly diagnostics: DiagnosticsUseCases;
  readonly admission: AppendAdmission;
  /** @deprecated Use {@link admission}. */
  readonly intake: AppendAdmission;
}

interface EventUseCases {
  readonly get: Call<{ stream: string; id: string; incarnation?: string }, Event>;
  readonly findReceipt: Call<{ stream: string; idempotencyKey: string }, Receipt | undefined>;
  readonly readInto: StreamingCall<ReadRequest, ReadPart>;
  append: (caller: Caller, batch: NewBatch) => Promise<Receipt>;
  publish: (caller: Caller, request: NonDurableRequest) => Promise<number>;
  produce: (caller: Caller, call: ProducerStream) => Promise<void>;
  openProducer: (caller: Caller, request: { readonly stream: string; readonly name: string }) => Promise<OpenedAs>;
  read: (caller: Caller, request: ReadRequest, signal?: AbortSignal) => AsyncIterable<ReadPart>;
}
