/** The cluster, its diagnostics and its relayed calls, as released. */

import type { ActorId, Finding, GroupId, Member } from '../../../base/index.js';
import type { Call, Caller } from './calls.js';

export interface ClusterUseCases {
  readonly hasLetGo: Call<
    {
      readonly actor: ActorId;
      readonly stream: string;
      readonly seat: NodeInstance;
      readonly group?: GroupId | undefined;
    },
    boolean
  >;
  members: (caller: Caller) => Promise<readonly Member[]>;
  activeVersion: (caller: Caller) => Promise<number>;
  status: (caller: Caller, request?: { readonly localOnly?: boolean }) => Promise<ClusterStatus>;
  form: (
    caller: Caller,
    withoutAddresses: readonly string[],
  ) => Promise<{ readonly clusterId: string; readonly membership: Configuration }>;
  removeMember: (caller: Caller, actor: number) => Promise<readonly ActorId[]>;
  transferLeadership: (caller: Caller, actor: number) => Promise<ActorId | undefined>;
  drain: (caller: Caller, actor: number) => Promise<readonly string[]>;
  endDrain: (caller: Caller, actor: number) => Promise<void>;
  balance: (caller: Caller, request?: { readonly dryRun?: boolean }) => Promise<readonly StreamMove[]>;
}

export interface RelayedCalls {
  register: (name: string, answer: RelayHandler) => void;
  answer: (relay: InboundRelay) => Promise<void>;
  call: (to: ActorId, caller: Caller, call: NewCall, signal?: AbortSignal) => Promise<unknown>;
  /** @deprecated Use {@link register}. */
  answerTo: (name: string, answer: RelayHandler) => void;
  /** @deprecated Use {@link call}. */
  ask: (to: ActorId, caller: Caller, call: NewCall, signal?: AbortSignal) => Promise<unknown>;
  open: (to: ActorId, caller: Caller, call: NewCall, options: RelayOptions) => OutboundCall;
}

export interface ActivityUseCases {
  get: (caller: Caller) => Promise<ClusterActivity>;
}

export interface DiagnosticsUseCases {
  report: (caller: Caller, request?: DiagnosticsRequest) => Promise<NodeReport>;
  diagnose: (caller: Caller, request?: DiagnosticsRequest) => Promise<Diagnostics>;
}

export interface NodeInstance {
  readonly actor: ActorId;
  readonly instance: string;
}

interface ClusterStatus {
  readonly clusterId: string;
  readonly actor: number;
  readonly nodes: readonly NodeStatus[];
  readonly activeVersion: number;
}

interface NodeStatus {
  readonly role: 'leader' | 'unknown' | 'follower' | 'candidate' | 'learner';
  storedBytes: number;
  actorId: number;
  address: string;
  term: number;
  commitIndex: number;
  lastIndex: number;
  lag: number;
  reachable: boolean;
  version: string;
  streams: number;
  ledStreams: number;
  leaderlessStreams: number;
  drained: boolean;
  away: boolean;
  quarantinedReplicas: QuarantinedReplica[];
}

interface QuarantinedReplica {
  stream: string;
  group: number;
  state: string;
  reason: string;
  path: string;
  sinceMs: number;
}

interface Configuration {
  readonly voters: readonly ActorId[];
  readonly outgoing: readonly ActorId[];
  readonly learners: readonly ActorId[];
  readonly members?: readonly ReplicaInstance[];
}

interface ReplicaInstance {
  readonly replica?: number;
  readonly actor: ActorId;
  readonly instance: string;
}

interface StreamMove {
  readonly stream: string;
  readonly from: readonly ActorId[];
  readonly to: readonly ActorId[];
  readonly formerLeader: ActorId;
  readonly leader: ActorId;
}

type RelayHandler = (caller: Caller, relay: InboundRelay) => Promise<void>;

interface InboundRelay {
  readonly from: ActorId;
  readonly call: RelayedCall;
  readonly signal: AbortSignal;
  receive(onMessage: (message: unknown) => void | Promise<void> | undefined): Promise<void>;
  send(answer: unknown): Promise<void> | undefined;
  readonly sentAfterMs: number;
}

interface RelayedCall {
  readonly accountRef?: string;
  readonly permissions: { streams: string[]; actions: string[]; namespaces: string[]; groups?: string[] }[];
  readonly request: unknown;
  name: string;
  principal: string;
}

interface NewCall {
  readonly name: string;
  readonly request: unknown;
}

interface RelayOptions {
  readonly isLasting: boolean;
  readonly probesOften?: boolean;
  readonly signal?: AbortSignal | undefined;
}

interface OutboundCall {
  send(payload: unknown, bytes: number): Promise<void> | undefined;
  receive: (onAnswer: (message: unknown) => void | Promise<void> | undefined) => Promise<void>;
  cancel: () => void;
  hasGoneOut: () => boolean;
}

export interface WriteRequest {
  readonly stream: string;
  readonly actor: ActorId;
  readonly events: readonly StatusEvent[];
}

interface StatusEvent {
  readonly topic: string;
  readonly type: string;
  readonly data: Readonly<Record<string, unknown>>;
}

interface ClusterActivity {
  readonly nodes: readonly {
    readonly uptimeMs: number;
    readonly eventsIn: number;
    readonly eventsOut: number;
    readonly appendLatency: readonly { readonly maxUs: number | null; readonly count: number }[];
    readonly diskFreeBytes: number;
    readonly diskMinFreeBytes: number;
    readonly actorId: ActorId;
    readonly replicaLag: number;
  }[];
  readonly unavailableStreams: { readonly count: number; readonly names: readonly string[] };
}

interface DiagnosticsRequest {
  readonly stalledAfterMs?: number | undefined;
}

interface NodeReport {
  readonly findings: readonly Finding[];
  replicas: ReplicaReport[];
  actorId: number;
  version: string;
  clusterId: string;
  highestVersion: number;
  linkedActorIds: number[];
  clocks: { actorId: number; skewMs: number }[];
}

interface ReplicaReport {
  group: number;
  term: number;
  leaderActorId: number;
  voters: number[];
}

interface Diagnostics {
  readonly findings: readonly Finding[];
  readonly checkedNodes: readonly Member[];
}
