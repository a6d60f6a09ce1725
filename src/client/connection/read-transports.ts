import { LIMITS } from '../../base/index.js';
import { CARRIED } from '../../rpc/index.js';
import type { proto } from '../../wire/index.js';
import type { ClientContext } from './client-context.js';
import type { Lane, PlainAttempt, Responses } from './plain-calls.js';
import { orPlain } from './plain-transport.js';
import { RequestCall } from './session/session-call.js';

/** One attempt at a read, on one node. */
export interface ReadAttempt extends PlainAttempt {
  readonly context: ClientContext;
}

/** Reads events within a session, or with a plain call if the node is too old to have one. */
export function eventResponses(
  attempt: ReadAttempt,
  request: proto.ReadRequest,
  lane = laneOf(request),
): Responses<proto.ReadResponse> {
  return new EventResponses(attempt, request, lane);
}

class EventResponses implements Responses<proto.ReadResponse> {
  private readonly attempt: ReadAttempt;
  private readonly request: proto.ReadRequest;
  private readonly lane: Lane;
  private call: RequestCall<proto.ReadResponse> | undefined;
  private plain: Responses<proto.ReadResponse> | undefined;

  constructor(attempt: ReadAttempt, request: proto.ReadRequest, lane: Lane) {
    const { context, address, connectTimeoutMs, beginTimeoutMs: timeoutMs } = attempt;
    this.attempt = attempt;
    this.request = request;
    this.lane = lane;
    // A node with sessions knows every field of the request, and checks the cluster's version itself.
    const session = context.pool.session(address, lane === 'bulk' ? 'scans' : 'main');
    if (session === undefined) return;
    const terms = { method: CARRIED.read, connectTimeoutMs, timeoutMs, closing: context.closing };
    const windowBytes = lane === 'bulk' ? LIMITS.readWindowBytes : LIMITS.readAheadBytes;
    this.call = new RequestCall(session, terms, request, windowBytes);
    this.call.stream = request.stream;
    session.start(this.call).cancelOnAbort(attempt.signals);
  }

  buffered(): proto.ReadResponse | undefined {
    return this.call?.buffered();
  }

  next(): Promise<proto.ReadResponse | undefined> {
    if (this.call?.state === 'answered') return this.call.next();
    return orPlain(this.call?.next(), () => {
      const { attempt } = this;
      this.call = undefined;
      this.plain ??= attempt.context.pool.plain(attempt.address).read(attempt, this.request, this.lane);
      return this.plain.next();
    });
  }

  close(): void {
    this.call?.cancel();
    this.plain?.close();
  }
}

/** A read of at most this many events counts as small. */
const SMALL_READ_EVENTS = 1000;

const STARTS_WITH_NAME = /^\/?[^/*?[]/;

/** Guesses the size of the result. A wrong guess only affects speed. */
export function laneOf({ tail, limit, last, filter }: proto.ReadRequest): Lane {
  if (tail) return 'bulk';
  const count = limit || last;
  if (count > 0) return count <= SMALL_READ_EVENTS ? 'reads' : 'bulk';
  if (filter === undefined) return 'bulk';
  return isNarrow(filter) || (filter.anyOf.length > 0 && filter.anyOf.every(isNarrow)) ? 'reads' : 'bulk';
}

function isNarrow({ globs, subtrees, templates, tags }: proto.QueryItem): boolean {
  if (tags.length > 0) return true;
  return (
    templates.length === 0 && globs.length + subtrees.length > 0 && globs.every((glob) => STARTS_WITH_NAME.test(glob))
  );
}
