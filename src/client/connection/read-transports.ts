import { LIMITS, toFlotillaError } from '../../base/index.js';
import { FEATURES, OPERATIONS, requirementOf, versionHas } from '../../operations/index.js';
import {
  CARRIED,
  isUnknownMethod,
  type MethodNames,
  type RequestOf,
  type ResponseOf,
  type RpcService,
  responseTimeoutError,
} from '../../rpc/index.js';
import { proto } from '../../wire/index.js';
import { fetchVersions } from './call-with-retry.js';
import { connected } from './connected.js';
import type { Lane } from './connection-pool.js';
import { requireNodeSupport } from './learned-version.js';
import { refreshMembersDuring } from './member-discovery.js';
import type { ClientContext } from './retry-state.js';
import { RequestCall } from './session/session-call.js';
import { linkSignals } from './signals.js';

/** One attempt at a read, on one node. */
export interface ReadAttempt {
  readonly context: ClientContext;
  readonly address: string;
  readonly connectTimeoutMs: number;
  /** How long the node may take to start responding, once it is connected. */
  readonly beginTimeoutMs: number;
  /** Aborting any of these signals ends the attempt with CANCELLED, as does closing the client. */
  readonly signals: readonly (AbortSignal | undefined)[];
}

export interface Responses<Response> {
  /** Resolves with undefined at the end. */
  next(): Promise<Response | undefined>;
  /** Takes the next response if it has already arrived, which saves a promise. */
  buffered?(): Response | undefined;
  /** Must be called when the attempt is over, however it ended. */
  close(): void;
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
    if (this.call === undefined) return this.nextPlain();
    return this.call.next().catch((error: unknown) => {
      if (!isUnknownMethod(toFlotillaError(error))) throw error;
      this.call = undefined;
      return this.nextPlain();
    });
  }

  close(): void {
    this.call?.cancel();
    this.plain?.close();
  }

  private nextPlain(): Promise<proto.ReadResponse | undefined> {
    const { attempt, lane } = this;
    if (this.plain !== undefined) return this.plain.next();
    const { pool, closing } = attempt.context;
    return pool.plainReads(attempt.address).run(this.request.stream, [closing, ...attempt.signals], async () => {
      const request = await forOlderNode(attempt, this.request);
      this.plain = plainResponses(attempt, proto.EventServiceDefinition, 'read', request, { lane, beginsAtOnce: true });
      return await this.plain.next();
    });
  }
}

/**
 * Checks that the node supports the request, because it would ignore `latest` or the new terms of a filter and return
 * too many events. A snapshot is optional, and came with the same release as `latest`.
 */
async function forOlderNode(
  { context, address, beginTimeoutMs, signals }: ReadAttempt,
  request: proto.ReadRequest,
): Promise<proto.ReadRequest> {
  const needed = requirementOf(OPERATIONS.read, request);
  const wanted = needed ?? (request.snapshotKey === '' ? undefined : FEATURES.latest);
  if (wanted === undefined || context.pool.activeVersion.has(wanted)) return request;
  const { signal, release } = linkSignals(signals);
  try {
    const versions = await fetchVersions(context, address, { timeoutMs: beginTimeoutMs, signal });
    if (needed !== undefined) requireNodeSupport(address, versions, needed);
    return versionHas(versions.highestVersion, wanted) ? request : { ...request, snapshotKey: '' };
  } finally {
    release();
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

/**
 * Reads over a separate gRPC stream on a pooled connection. The read has begun when its headers arrive, or, with
 * `beginsAtOnce`, its first response.
 */
export function plainResponses<Service extends RpcService, Name extends MethodNames<Service, false, true>>(
  { context, address, connectTimeoutMs, beginTimeoutMs, signals }: ReadAttempt,
  service: Service,
  method: Name,
  request: RequestOf<Service, Name>,
  { lane = 'bulk', beginsAtOnce = false }: { readonly lane?: Lane; readonly beginsAtOnce?: boolean } = {},
): Responses<ResponseOf<Service, Name>> {
  const connection = context.pool.connection(address, lane);
  const { signal, release } = linkSignals([context.closing, ...signals]);
  const call = connection.serverStreamOf(service, method, request, { signal });
  refreshMembersDuring(context, connection, call);
  const responses = call[Symbol.asyncIterator]();
  let overdue: NodeJS.Timeout | undefined;
  let hasBegun = false;
  const begun = (): void => {
    hasBegun = true;
    clearTimeout(overdue);
  };
  const timeOut = (): void => call.cancel(responseTimeoutError(address, beginTimeoutMs));
  if (!beginsAtOnce) call.onHeaders(begun);
  return {
    async next() {
      try {
        if (!hasBegun) await connected(connection, call, connectTimeoutMs);
        if (!hasBegun) overdue = setTimeout(timeOut, beginTimeoutMs);
        const next = await responses.next();
        return next.done === true ? undefined : next.value;
      } catch (error) {
        context.pool.dropIfBroken(connection);
        throw error;
      } finally {
        begun();
      }
    },
    close() {
      release();
      call.cancel();
    },
  };
}
