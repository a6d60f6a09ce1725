import { FlotillaError, invalidArgument } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { formatEventId, parseEventId } from '../../event/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { plainResponses, type Responses } from '../connection/plain-calls.ts';
import type { ReadAttempt } from '../connection/read-transports.ts';
import { type ResumableRead, resumableRead } from '../connection/resumable-read.ts';
import { checkText } from '../options/arguments.ts';
import { optionsCheck } from '../options/option-check.ts';

export interface TraceOptions {
  /** Trace ancestors instead of descendants. */
  readonly up?: boolean | undefined;
  /** The maximum depth; 1 returns only the children or the parent. Omit it or use 0 for no limit. */
  readonly depth?: number | undefined;
  /** The maximum number of events. Omit it or use 0 for the upper limit of 10,000. */
  readonly limit?: number | undefined;
  /** Aborts the trace with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

const checkTraceOptions = optionsCheck<TraceOptions>({ up: 'boolean', depth: 'any', limit: 'any', signal: 'signal' });

/** An event in a trace. Use `client.get(id)` to fetch its data. */
export interface TracedEvent {
  /** The 25-digit event id. */
  readonly id: string;
  /** The id of the event that caused this one. That event may have been deleted or may never have existed. */
  readonly parentId: string | undefined;
  readonly namespace: string;
  readonly type: string | undefined;
  readonly timestamp: Date;
  /** The distance from the root. */
  readonly depth: number;
  /** Its direct children, in stream order. */
  readonly children: readonly TracedEvent[];
}

/** A tree of events linked by parent ids. */
export interface Trace {
  /** The requested event or, with `up`, its oldest retained ancestor. */
  readonly root: TracedEvent;
  /** All events of the tree in stream order, parents before children. */
  readonly events: readonly TracedEvent[];
  /** True if the limit excluded some events. */
  readonly truncated: boolean;
}

/** Rejects with NOT_FOUND if the stream has no event with this id, or POSITION_REMOVED if the event was deleted. */
export async function traceEvent(context: ClientContext, id: string, options: TraceOptions): Promise<Trace> {
  const read = new TraceRead(context, id, options);
  for await (const part of resumableRead(context, () => read)) read.add(part);
  return read.trace;
}

/** Traces are short, so a trace restarts from the beginning after a failover. */
class TraceRead implements ResumableRead<proto.TraceResponse, proto.TraceResponse> {
  readonly signal: AbortSignal | undefined;
  complete = false;
  private readonly traceRequest: proto.TraceRequest;
  private events: proto.TracedEvent[] = [];
  private truncated = false;

  constructor({ stream, incarnation: { first: incarnation } }: ClientContext, id: string, options: TraceOptions) {
    checkText(id, 'id');
    checkTraceOptions(options, 'options', stream);
    const { up = false, depth = 0, limit = 0, signal } = options;
    this.signal = signal;
    checkCount(depth, 'depth');
    checkCount(limit, 'limit');
    this.traceRequest = { stream, id: formatEventId(parseEventId(id, 'id')), up, depth, limit, incarnation };
  }

  open(attempt: ReadAttempt): Responses<proto.TraceResponse> {
    return plainResponses(attempt, proto.TraceServiceDefinition, 'trace', this.request());
  }

  request(): proto.TraceRequest {
    this.events = [];
    this.truncated = false;
    return this.traceRequest;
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
    const events = treeOf(this.traceRequest.up ? this.events.toReversed() : this.events);
    const [root] = events;
    if (root === undefined) throw new FlotillaError('INTERNAL', 'the node responded without an event');
    return { root, events, truncated: this.truncated };
  }
}

interface GrowingEvent extends TracedEvent {
  readonly children: GrowingEvent[];
}

/** Links the events into a tree. Each event must come after its parent. */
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
