import { FlotillaError, invalidArgument } from '../../base/index.js';
import { formatEventId, parseEventId } from '../../event/index.js';
import { proto } from '../../wire/index.js';
import { checkOptions, checkText } from '../arguments.js';
import type { ClientContext } from '../connection/attempts.js';
import { type ResumableRead, readInTurn } from '../connection/read-in-turn.js';
import { plainResponses, type ReadAttempt, type Responses } from '../connection/read-transports.js';

export interface TraceOptions {
  /** What caused the event, instead of what it caused. */
  readonly up?: boolean | undefined;
  /** How many steps to go from the event; 1: only to its children, or its parent. None or 0: no limit. */
  readonly depth?: number | undefined;
  /** End after so many events; none or 0: 10,000, which is the most that a node gives. */
  readonly limit?: number | undefined;
  /** Ends the trace with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

/** An event of a trace, without its data: `client.get(id)` has them. */
export interface TracedEvent {
  /** 25 digits. */
  readonly id: string;
  /** Id of the event that caused this one. The stream need not have it: it may be removed, or never have been there. */
  readonly parentId: string | undefined;
  readonly namespace: string;
  readonly type: string | undefined;
  readonly timestamp: Date;
  /** Steps from the root. */
  readonly depth: number;
  /** What it caused, in the order of the stream. */
  readonly children: readonly TracedEvent[];
}

/** A tree of events and what they caused. */
export interface Trace {
  /** The event that was asked for; with `up` the first cause that the stream has, from which one branch leads to it. */
  readonly root: TracedEvent;
  /** All events of the tree, in the order of the stream: each behind its parent. */
  readonly events: readonly TracedEvent[];
  /** There are more, which the limit kept out. */
  readonly truncated: boolean;
}

/** Rejects with NOT_FOUND where the stream has no event of this id, with POSITION_REMOVED where it was removed. */
export async function traceEvent(context: ClientContext, id: string, options: TraceOptions): Promise<Trace> {
  const read = new TraceRead(context, id, options);
  for await (const part of readInTurn(context, () => read)) read.add(part);
  return read.trace;
}

/** It begins anew where a node fails: traces are short. */
class TraceRead implements ResumableRead<proto.TraceResponse, proto.TraceResponse> {
  readonly signal: AbortSignal | undefined;
  complete = false;
  private readonly asked: proto.TraceRequest;
  private events: proto.TracedEvent[] = [];
  private truncated = false;

  constructor({ stream, incarnation: { first: incarnation } }: ClientContext, id: string, options: TraceOptions) {
    checkText(id, 'id');
    checkOptions(options, { up: 'boolean', signal: 'signal' });
    const { up = false, depth = 0, limit = 0, signal } = options;
    this.signal = signal;
    checkCount(depth, 'depth');
    checkCount(limit, 'limit');
    this.asked = { stream, id: formatEventId(parseEventId(id, 'id')), up, depth, limit, incarnation };
  }

  open(attempt: ReadAttempt): Responses<proto.TraceResponse> {
    return plainResponses(attempt, proto.TraceServiceDefinition, 'trace', this.request());
  }

  request(): proto.TraceRequest {
    this.events = [];
    this.truncated = false;
    return this.asked;
  }

  take(response: proto.TraceResponse): proto.TraceResponse {
    return response;
  }

  add({ events, truncated }: proto.TraceResponse): void {
    this.events.push(...events);
    this.truncated = truncated;
  }

  ended(): void {
    this.complete = true;
  }

  get trace(): Trace {
    const events = treeOf(this.asked.up ? this.events.toReversed() : this.events);
    const [root] = events;
    if (root === undefined) throw new FlotillaError('INTERNAL', 'the node responded without an event');
    return { root, events, truncated: this.truncated };
  }
}

interface GrowingEvent extends TracedEvent {
  readonly children: GrowingEvent[];
}

/** Each event comes behind its parent. */
function treeOf(events: readonly proto.TracedEvent[]): TracedEvent[] {
  const known = new Map<string, GrowingEvent>();
  for (const { id, parentId, namespace, type, timestampMs } of events) {
    const parent = known.get(parentId);
    const event: GrowingEvent = {
      id,
      parentId: parentId || undefined,
      namespace,
      type: type || undefined,
      timestamp: new Date(timestampMs),
      depth: parent === undefined ? 0 : parent.depth + 1,
      children: [],
    };
    parent?.children.push(event);
    known.set(id, event);
  }
  return [...known.values()];
}

function checkCount(count: number, field: string): void {
  if (Number.isSafeInteger(count) && count >= 0) return;
  throw invalidArgument(`${field}: ${String(count)} is not a whole number of 0 or more`);
}
