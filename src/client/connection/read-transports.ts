import { FlotillaError, LIMITS } from '../../base/index.js';
import { FEATURES, type Feature, OPERATIONS, requirementOf } from '../../operations/index.js';
import {
  isUnknownMethod,
  type MethodNames,
  type RequestOf,
  type ResponseOf,
  type RpcService,
  responseTimeoutError,
} from '../../rpc/index.js';
import { decodeMessage, proto } from '../../wire/index.js';
import { fetchVersions } from './call-with-retry.js';
import { connected } from './connected.js';
import type { Lane } from './connection-pool.js';
import { requireNodeSupport } from './learned-version.js';
import { refreshMembersDuring } from './member-discovery.js';
import type { ClientContext } from './retry-state.js';
import { cancelOnAbort, linkSignals } from './signals.js';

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
  /** Must be called when the attempt is over, however it ended. */
  close(): void;
}

/** Reads events over the node's shared stream, or with a plain call if the node is too old to have one. */
export function eventResponses(attempt: ReadAttempt, request: proto.ReadRequest): Responses<proto.ReadResponse> {
  const needed = requirementOf(OPERATIONS.read, request);
  // `latest` needs no extra request, because a node that lacks it also rejects the shared stream.
  if (needed === undefined || needed === FEATURES.latest || attempt.context.pool.activeVersion.has(needed))
    return openEvents(attempt, request);
  let opened: Responses<proto.ReadResponse> | undefined;
  return {
    async next() {
      if (opened === undefined) await requireSupport(attempt, needed);
      opened ??= openEvents(attempt, request);
      return await opened.next();
    },
    close: () => opened?.close(),
  };
}

/**
 * Checks that the node supports the request. An older node would ignore the new terms of a filter and return too many
 * events.
 */
async function requireSupport(
  { context, address, beginTimeoutMs, signals }: ReadAttempt,
  needed: Feature,
): Promise<void> {
  const { signal, release } = linkSignals(signals);
  try {
    const call = { timeoutMs: beginTimeoutMs, signal };
    requireNodeSupport(address, await fetchVersions(context, address, call), needed);
  } finally {
    release();
  }
}

function openEvents(attempt: ReadAttempt, request: proto.ReadRequest): Responses<proto.ReadResponse> {
  const { context, address, connectTimeoutMs, beginTimeoutMs: timeoutMs } = attempt;
  const lane = laneOf(request);
  const openPlain = (): Responses<proto.ReadResponse> =>
    plainResponses(
      attempt,
      proto.EventServiceDefinition,
      'read',
      { ...request, snapshotKey: '' },
      { lane, beginsAtOnce: true },
    );
  // A node without multiplexing would ignore `latest` and return every event.
  if (!request.latest && !context.pool.mayMultiplex(address, lane)) return openPlain();
  const windowBytes = lane === 'bulk' ? LIMITS.readWindowBytes : LIMITS.readAheadBytes;
  const call = context.pool
    .multiplexer(address, lane, connectTimeoutMs)
    .start({ action: { $case: 'read', value: request }, windowBytes, timeoutMs });
  cancelOnAbort(call, [context.closing, ...attempt.signals]);
  let plain: Responses<proto.ReadResponse> | undefined;
  const fallBack = (failure: FlotillaError): Promise<proto.ReadResponse | undefined> => {
    if (!isUnknownMethod(failure)) throw failure;
    if (request.latest)
      throw new FlotillaError('UPGRADE_NEEDED', `latest: ${address} does not support it; upgrade to 0.2.0 or later`);
    plain = openPlain();
    return plain.next();
  };
  return {
    next: () => plain?.next() ?? call.next().then(decodeResponse, fallBack),
    close: () => (plain === undefined ? call.cancel() : plain.close()),
  };
}

function decodeResponse(bytes: Uint8Array | undefined): proto.ReadResponse | undefined {
  return bytes && decodeMessage(proto.ReadResponse, bytes);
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
