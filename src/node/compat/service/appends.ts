/** Appends and their admission, as released. */

import type { ActorId, Counter, FlotillaError, LogIndex, Term } from '../../../base/index.js';
import type { EventId } from '../../../event/index.js';
import type { Stream } from '../../../stream/index.js';
import type { Caller } from './calls.js';

export interface AppendAdmission {
  readonly window: AppendWindow;
  validate: (caller: Caller, batch: NewBatch, stream: Stream) => SubmittedBatch;
  requireRoom: (stream: Stream, batch: NewBatch) => void;
  propose: (caller: Caller, stream: Stream, batch: SubmittedBatch) => Promise<Proposed>;
  takeNonDurable: (caller: Caller, request: NonDurableRequest) => PackedBody;
  toRelayed: (batch: NewBatch) => RelayedBatch;
  /** @deprecated Use {@link validate}. */
  take: (caller: Caller, batch: NewBatch, stream: Stream) => SubmittedBatch;
  /** @deprecated Use {@link toRelayed}. */
  passOn: (batch: NewBatch) => RelayedBatch;
  receiptFor: (
    stream: Stream,
    body: PackedBody,
    proposal: Proposed | Promise<Proposed>,
    isTimed?: boolean,
  ) => Promise<Receipt>;
  requireOpen: () => void;
  track: <Result>(call: Promise<Result>) => Promise<Result>;
  trackSession: (session: { stop(error: FlotillaError): void; run(): Promise<void> }) => Promise<void>;
  drain: (error: FlotillaError) => Promise<void>;
  settled: () => Promise<void>;
}

interface AppendWindow {
  used: number;
  limit: number;
  requireRoom: (stream: unknown) => void;
  track: <Result>(stream: unknown, bodyBytes: number, proposal: Promise<Result>) => Promise<Result>;
}

export interface Receipt {
  readonly firstId: EventId;
  readonly lastId: EventId;
  readonly count: number;
  readonly term: number;
  readonly logIndex: number;
  readonly incarnation: string;
  readonly deadLetters: readonly number[];
  readonly replicas?: number;
  readonly isDuplicate?: true;
  readonly timestampMs?: number | undefined;
}

export interface NewBatch {
  readonly stream: string;
  readonly content: BatchContent;
  readonly stamp?: ProducerStamp | undefined;
  readonly idempotencyKey?: string;
  readonly incarnation?: string | undefined;
  readonly firstSentAfterMs?: number | undefined;
  readonly conditions?: readonly ConditionTerms[];
}

type BatchContent =
  | { readonly kind: 'events'; readonly events: readonly NewEvent[] }
  | { readonly kind: 'packed'; readonly packed: PackedBody }
  | { readonly kind: 'checked'; readonly body: PackedBody };

export interface NewEvent {
  readonly namespace: string;
  readonly data: Uint8Array;
  readonly parentId?: EventId | undefined;
  readonly tags?: readonly string[] | undefined;
  readonly type?: string | undefined;
  readonly contentType?: string | undefined;
  readonly metadata?: ReadonlyMap<string, string> | undefined;
  readonly deliverAt?: number | undefined;
  readonly delayMs?: number | undefined;
}

interface PackedBody {
  readonly body: Uint8Array;
  readonly count: number;
  readonly checksum: number;
}

interface ProducerStamp {
  readonly producer: number;
  readonly epoch: number;
  readonly sequence: number;
  readonly bornAfter?: LogIndex;
}

interface ConditionTerms {
  readonly globs: readonly string[];
  readonly within?: readonly string[] | undefined;
  readonly after?: EventId | undefined;
  readonly erasureGeneration?: number | undefined;
  readonly retainedFrom?: number | undefined;
  readonly tags?: readonly string[] | undefined;
  readonly anyOf?: readonly QueryItem[] | undefined;
  readonly types?: readonly string[] | undefined;
  readonly subtrees?: readonly string[] | undefined;
  readonly exclude?: readonly string[] | undefined;
}

export interface QueryItem {
  readonly types?: readonly string[] | undefined;
  readonly tags?: readonly string[] | undefined;
  readonly globs?: readonly string[] | undefined;
  readonly subtrees?: readonly string[] | undefined;
  readonly templates?: readonly string[] | undefined;
}

export interface NonDurableRequest {
  readonly stream: string;
  readonly content: BatchContent;
}

export interface ProducerStream {
  receive(
    onBatch: (batch: {
      readonly requestId: string;
      readonly batch: NewBatch | FlotillaError;
    }) => Promise<void> | undefined,
  ): Promise<void>;
  answer(answer: ProduceAnswer): Promise<void> | undefined;
}

type ProduceAnswer =
  | { readonly kind: 'receipt'; readonly requestId: string; readonly receipt: Receipt }
  | { readonly kind: 'failure'; readonly requestId: string; readonly failure: FlotillaError }
  | {
      readonly kind: 'leader';
      readonly actor: ActorId;
      readonly address: string;
      readonly members: readonly string[];
      readonly isThisNode: boolean;
    };

export interface OpenedAs {
  readonly incarnation: string;
  readonly id: number;
  readonly epoch: number;
  readonly sequence: number;
}

interface SubmittedBatch {
  readonly body: PackedBody;
  readonly receivedBy?: ActorId | undefined;
  /** @deprecated Use {@link receivedBy}. */
  readonly takenInBy?: ActorId | undefined;
  readonly isOwn?: boolean;
  readonly stamp?: ProducerStamp;
  readonly key?: { readonly hash: Uint8Array; readonly bornAfter?: LogIndex | undefined } | undefined;
  readonly conditions?: readonly AppendCondition[];
}

interface AppendCondition {
  readonly terms: ConditionTerms;
  readonly steps: number;
  readonly afterCounter: number;
  /** @deprecated Use `terms.types`. A condition can also select types through `terms.anyOf`. */
  readonly types: readonly string[];
  readonly namespaces: NamespaceFilter;
  readonly items?: readonly ItemMatcher[] | undefined;
}

interface NamespaceFilter {
  readonly prefixes: readonly string[];
  readonly names?: readonly string[] | undefined;
  matches(namespace: string): boolean;
}

interface ItemMatcher {
  readonly namespaces: NamespaceFilter;
  readonly types: readonly string[];
  readonly tags: readonly string[];
}

interface Proposed {
  readonly firstCounter: Counter;
  readonly actor: ActorId;
  readonly index: LogIndex;
  readonly term: Term;
  readonly isDuplicate?: true;
}

interface RelayedBatch {
  readonly content: { readonly kind: 'packed'; readonly packed: PackedBody };
  readonly firstSentMsAgo: number | undefined;
  readonly stream: string;
  readonly incarnation?: string | undefined;
  readonly stamp?: ProducerStamp | undefined;
  readonly idempotencyKey?: string;
  readonly conditions?: readonly ConditionTerms[];
}
