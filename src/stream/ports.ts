import type { ActorId, GroupId, LogIndex } from '../base/index.js';
import type { AppendCondition, EventId, NamespaceFilter, ProducerStamp } from '../event/index.js';
import type { Proposed } from '../machine/index.js';
import type { StreamCommand, Webhook, WebhookAttempt } from '../machine/stream/index.js';
import type { CommandTransport, GroupLog, GroupsEvents, GroupsTransport, Storage } from '../raft-group/index.js';
import type { EventJson, GatheredEvents, LogRecord, PackedBody } from '../wire/index.js';

/** Committed records of a log, as a node has them. */
export interface CommittedLog {
  readonly commitIndex: LogIndex;
  /** Records `from`..`to`, both included: what fits into `maxBytes`, at least one. */
  read(from: LogIndex, to: LogIndex, maxBytes: number): LogRecord[] | Promise<LogRecord[]>;
}

/** The log of a stream, for reading by namespace. */
export interface StreamLog extends GroupLog {
  /** Goes through the log by what is known of its records without reading them. */
  search(namespaces: NamespaceFilter, turns?: Turns): GlobSearch;
  /**
   * The namespaces of records from `from` on, up to at most `through`; undefined where they aren't known without
   * reading the records there.
   */
  namespaces(from: LogIndex, through: LogIndex, names: NamespaceRange): Promise<NamespaceTable | undefined>;
  /** The records up to this one, which is `through` or an earlier one, are those that {@link newest} finds best. */
  indexedThrough(through: LogIndex): LogIndex;
  /**
   * The newest event behind a counter that has one of some namespaces, in the parts of the log that begin up to
   * `through`: at most what {@link indexedThrough} has said.
   */
  newest(
    namespaces: NamespaceFilter,
    afterCounter: number,
    through: LogIndex,
    turns?: Turns,
  ): Promise<NamedEvent | undefined>;
  /**
   * Adds what the events of a lineage caused in the part of the log that holds record `from`, and returns the last
   * record of that part, at most `through`; undefined where it isn't known without reading the records there.
   */
  addChildren(lineage: Lineage, from: LogIndex, through: LogIndex): Promise<LogIndex | undefined>;
}

/** An event that another one caused, without its data. */
export interface CausedEvent {
  readonly id: EventId;
  readonly parentId: EventId;
  readonly namespace: string;
  readonly type: string | undefined;
  /** UTC milliseconds. */
  readonly timestampMs: number;
}

/** Events of which the children are sought, and which of these. What is found may have children itself. */
export interface Lineage {
  /** The least counter, from `from` on, of an event whose children are sought; infinity: there is none. */
  nextParent(from: number): number;
  /** Children with counters from `begin` on, below `end`, are wanted; `end` may fall while some are added. */
  readonly begin: number;
  readonly end: number;
  wants(id: EventId, parentId: EventId): boolean;
  /** One that it wants. */
  add(event: CausedEvent): void;
}

/** An event, by its namespace. */
export interface NamedEvent {
  readonly namespace: string;
  readonly id: EventId;
}

/** The storage of a node's groups, of which each may be a stream's. */
export interface StreamStorage extends Storage {
  group(id: GroupId): StreamLog;
}

/** Names that begin with `prefix` and come behind `after`; other names may be among what is found. */
export interface NamespaceRange {
  readonly prefix: string;
  readonly after: string;
}

/** What a part of a log holds of one namespace. */
export interface NamespaceCount {
  /** UTF-8. */
  readonly name: Uint8Array;
  readonly count: number;
  readonly first: EventId;
  readonly last: EventId;
}

/** Namespaces of a part of a log, ascending by bytes; some at a time, none behind the last. */
export interface NamespaceCursor {
  next(): Promise<readonly NamespaceCount[]>;
}

/** What is known of the namespaces of some records, the last of them `through`. */
export interface NamespaceTable {
  readonly rows: NamespaceCursor;
  readonly through: LogIndex;
}

/** A walk through a log, for those events only that have one of some namespaces. */
export interface GlobSearch {
  /**
   * What matches from `from` on, as far as one read goes; nothing behind
   * `through` counts. Undefined where that isn't known without reading the
   * records that stand there: read some, and ask again behind them.
   */
  next(from: LogIndex, through: LogIndex): Promise<LogMatches | undefined>;
}

/**
 * Everything that matches, up to a record: the records that hold it, with other
 * events among theirs, or the events themselves. `ordered`: by counter from one
 * pack to the next; else only within each.
 */
export type LogMatches =
  | { readonly kind: 'records'; readonly records: readonly LogRecord[]; readonly through: LogIndex }
  | {
      readonly kind: 'events';
      readonly gathered: readonly GatheredEvents[];
      readonly ordered: boolean;
      readonly through: LogIndex;
    };

/** What a batch comes with. */
export interface BatchTerms {
  /** Absent: it is not known again when it comes twice. */
  readonly stamp?: ProducerStamp;
  /** All of them must hold where the batch would stand. */
  readonly conditions?: readonly AppendCondition[];
}

/** A batch that a node has taken in and checked. */
export interface SubmittedBatch extends BatchTerms {
  readonly body: PackedBody;
  /** The node that took it in; absent: this one. */
  readonly takenInBy?: ActorId | undefined;
  /** It is the stream's own, such as the copy of a parked event: no producer has to be allowed to append it. */
  readonly isOwn?: boolean;
}

/** What a node says to another. */
export interface NodeTransport extends GroupsTransport, CommandTransport<StreamCommand> {}

/** What the links bring in. */
export interface PeerEvents extends GroupsEvents {
  /** A batch that `from` took in. Rejections as in {@link CommandTransport.forward}. */
  onForward(from: ActorId, group: GroupId, batch: SubmittedBatch): Promise<Proposed>;
}

/** The share of the event loop's time that work for readers takes; see `ReadTurns`. */
export interface Turns {
  /** Whether other readers are to go first: await {@link next}, and go on then. */
  readonly isDue: boolean;
  /** Resolves when there is time again. */
  next(): Promise<void>;
}

/** For work that has the process to itself: all the time there is. */
export const UNDIVIDED: Turns = { isDue: false, next: () => Promise.resolve() };

/** What a target has answered to an event that a webhook sent. */
export interface WebhookAnswer extends Pick<WebhookAttempt, 'status' | 'error' | 'answer'> {
  /** It asks for nothing more before so long. */
  readonly retryAfterMs?: number | undefined;
}

/** An event for the target of a webhook. */
export interface WebhookRequest {
  readonly webhook: Webhook;
  readonly event: EventJson;
  /** Names the stream: no other one has it. */
  readonly source: string;
}

/** Sends the requests of webhooks. */
export interface WebhookTransport {
  /** Never rejects. An aborted `signal` ends it. */
  post(request: WebhookRequest, signal: AbortSignal): Promise<WebhookAnswer>;
}
