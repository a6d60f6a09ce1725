import type { ActorId, GroupId, LogIndex } from '../base/index.js';
import type { AppendCondition, Event, EventId, ProducerStamp } from '../event/index.js';
import type { Proposed } from '../machine/index.js';
import type { StreamCommand, Webhook, WebhookAttempt } from '../machine/stream/index.js';
import type { CommandTransport, GroupLog, GroupsEvents, GroupsTransport, Storage } from '../raft-group/index.js';
import type { EventJson, LogRecord, PackedBody } from '../wire/index.js';
import type { IndexFolder } from './event-index/folder.js';

/** Committed records of a log, as a node has them. */
export interface CommittedLog {
  readonly commitIndex: LogIndex;
  /** Records `from`..`to`, both included: what fits into `maxBytes`, at least one. */
  read(from: LogIndex, to: LogIndex, maxBytes: number): LogRecord[] | Promise<LogRecord[]>;
}

/** The stored log of a stream. */
export interface StreamLog extends GroupLog {
  readonly indexFolder: IndexFolder;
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

/** The storage of a node's groups, of which each may be a stream's. */
export interface StreamStorage extends Storage {
  group(id: GroupId): StreamLog;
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

/**
 * One step of a search: the matching events, or records that contain them among others. Both are in log order.
 * `through` is the farthest record that the step covers.
 */
export type LogMatches =
  | { readonly kind: 'records'; readonly records: readonly LogRecord[]; readonly through: LogIndex }
  | { readonly kind: 'events'; readonly events: readonly Event[]; readonly bytes: number; readonly through: LogIndex };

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
  /** Waits for memory before a read that may be large. Absent if the caller limits its memory in another way. */
  reserve?(): Promise<void> | undefined;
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
