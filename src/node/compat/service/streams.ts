/** Streams, their erasures and their backups, as released. */

import type { ActorId, GroupId } from '../../../base/index.js';
import type { EventId } from '../../../event/index.js';
import type { StreamSettings } from '../../../machine/stream/index.js';
import type { CatalogueCopy, FilterTerms } from '../../../wire/index.js';
import type { Call, Caller, IteratedCall } from './calls.js';
import type { NodeInstance } from './cluster.js';

export interface StreamUseCases {
  readonly show: Call<{ readonly stream: string }, StreamInfo>;
  readonly namespaces: IteratedCall<
    { stream: string; glob?: string; after?: string; limit?: number },
    readonly NamespaceSummary[]
  >;
  readonly change: Call<StreamChange, StreamInfo>;
  create: (caller: Caller, request: CreateStreamRequest) => Promise<StreamSummary>;
  list: (caller: Caller) => Promise<readonly StreamSummary[]>;
  delete: (caller: Caller, name: string) => Promise<void>;
}

export interface CatalogueBackup {
  read: (caller: Caller) => Promise<CatalogueCopy>;
}

export interface RestoreUseCases {
  restoreLog: (caller: Caller, source: CopySource, signal: AbortSignal) => Promise<CatalogueEntry>;
}

export interface ErasureUseCases {
  readonly list: Call<{ readonly stream: string; readonly before?: number | undefined }, ListErasuresResponse>;
  readonly export: Call<{ stream: string; incarnation: string; from: number }, ExportErasuresResponse>;
  erase: (
    caller: Caller,
    request: EraseRequest,
  ) => Promise<{ readonly erasure: Erasure; readonly incarnation: string }>;
  progress: (
    caller: Caller,
    request: { readonly stream: string; readonly incarnation?: string | undefined },
    signal?: AbortSignal,
  ) => Promise<ReplicaPurge[]>;
}

interface StreamInfo {
  readonly settings: StreamSettings;
  readonly validation: Validation | undefined;
  readonly firstId: EventId | undefined;
  readonly lastId: EventId | undefined;
  incarnation: string;
  events: number;
  name: string;
  nextCounter: number;
  storedBytes: number;
  beginIndex: number;
  logTimeMs: number;
  replicas: { actorId: number; leader: boolean; voter: boolean; lag: number }[];
  snapshots: { bytes: number; maxBytes: number } | undefined;
}

interface Validation {
  readonly schemas: readonly EventSchema[];
  readonly deadLetters: boolean;
  readonly writer?: string;
}

interface EventSchema {
  readonly glob: string;
  readonly schema: string;
}

interface NamespaceSummary {
  readonly namespace: string;
  readonly count: number;
  readonly firstId: EventId;
  readonly lastId: EventId;
}

interface StreamChange {
  readonly changes: StreamSettings;
  readonly validation?:
    | { readonly schemas?: readonly EventSchema[]; readonly deadLetters?: boolean; readonly writer?: string }
    | undefined;
  readonly stream: string;
}

interface CreateStreamRequest {
  readonly stream: string;
  readonly replicas?: number;
  readonly settings?: InitialSettings;
}

interface InitialSettings {
  readonly validation?: {
    readonly schemas?: readonly EventSchema[];
    readonly deadLetters?: boolean;
    readonly writer?: string;
  };
  readonly maxEvents?: number;
  readonly maxBytes?: number;
  readonly maxAgeMs?: number;
}

interface StreamSummary {
  readonly name: string;
  readonly incarnation: string;
  readonly actorIds: readonly number[];
}

export interface LogRequest {
  stream: string;
  after?: { index: number; term: number; checksum: number } | undefined;
  incarnation?: string;
}

export type LogPart =
  | {
      readonly kind: 'started';
      clusterId: string;
      incarnation: string;
      throughIndex: number;
      confirmed: boolean;
      checkpointBytes: number;
    }
  | { readonly kind: 'checkpoint'; readonly piece: Uint8Array }
  | { readonly kind: 'records'; readonly records: readonly Uint8Array[] };

interface CopySource {
  receive(onPart: (part: CopyPart) => Promise<void>): Promise<void>;
}

type CopyPart =
  | { readonly kind: 'start'; stream: string; replicas: number; checkpointBytes: number }
  | { readonly kind: 'checkpoint'; readonly piece: Uint8Array }
  | { readonly kind: 'records'; readonly records: readonly Uint8Array[] }
  | { readonly kind: 'end' };

interface CatalogueEntry {
  readonly name: string;
  readonly group: GroupId;
  readonly incarnation: string;
  readonly placement?: Placement;
  readonly initialSettings?: InitialSettings;
  readonly restoredBy?: ActorId;
}

interface Placement {
  readonly wanted: number;
  readonly replicas: readonly ActorId[];
  readonly leader: ActorId;
  readonly founders: readonly NodeInstance[];
  readonly later: readonly ActorId[];
  readonly former?: readonly ActorId[];
}

interface ListErasuresResponse {
  erasures: Erasure[];
  more: boolean;
  incarnation: string;
}

interface Erasure {
  id: number;
  lastIndex: number;
  timeMs: number;
  events: number;
  copies: number;
  account: string;
  reason: string;
  complete: boolean;
}

interface ExportErasuresResponse {
  incarnation: string;
  deltas: number[];
  next: number;
  removed: boolean;
}

interface EraseRequest {
  readonly stream: string;
  readonly incarnation?: string | undefined;
  readonly reason?: string | undefined;
  readonly dryRun?: boolean | undefined;
  readonly ids?: readonly string[] | undefined;
  readonly filter?: FilterTerms | undefined;
}

interface ReplicaPurge {
  actorId: number;
  reachable: boolean;
  hiddenThrough: number;
  purgedThrough: number;
  processedBytes: number;
  problem: string;
}
