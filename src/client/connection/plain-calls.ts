/** Calls that have a gRPC stream of their own, on a pooled connection. */
import { FlotillaError, LIMITS } from '../../base/index.js';
import {
  type MethodNames,
  type RequestOf,
  type ResponseOf,
  type RpcClient,
  type RpcService,
  responseTimeoutError,
} from '../../rpc/index.js';
import type { proto } from '../../wire/index.js';
import { connected } from './connected.js';
import type { Hosts } from './hosts.js';
import { refreshMembersDuring } from './member-discovery.js';
import { linkSignals } from './signals.js';

/**
 * The connections for plain calls. `calls`: calls with one response. `bulk`: listings, backups, and scans of a node
 * without sessions. `reads`: small reads of such a node. `appends`: a shared pool's producers on such a node.
 * `publishes`: non-durable events.
 */
export type Lane = 'calls' | 'reads' | 'bulk' | `appends ${number}` | 'publishes';

export type Connection = RpcClient<typeof proto.EventServiceDefinition>;

/** Keepalive settings, which determine how quickly a paused or disconnected node is detected. */
export const KEEPALIVE = {
  keepaliveTimeMs: LIMITS.clientKeepaliveTimeMs,
  keepaliveTimeoutMs: LIMITS.clientKeepaliveTimeoutMs,
} as const;

/** The part of the connection pool that plain calls use. */
export interface Lanes {
  connection(address: string, lane: Lane): Connection;
  dropIfBroken(connection: Connection): void;
}

export interface PlainContext {
  readonly pool: Lanes;
  readonly hosts: Hosts;
  readonly closing: AbortSignal;
  readonly timeoutMs: number;
}

/** One attempt at a call with one response. */
export interface UnaryAttempt {
  readonly address: string;
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

/** One attempt at a read, on one node. */
export interface PlainAttempt {
  readonly context: PlainContext;
  readonly address: string;
  readonly connectTimeoutMs: number;
  /** How long the node may take to start responding, once it is connected. */
  readonly beginTimeoutMs: number;
  /** How long a plain call may then wait for each response before it fails with {@link StalledRead}. */
  readonly stallTimeoutMs: number;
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

/**
 * The node of a plain read may be frozen or just busy. A proxy answers pings itself and may route a probe to another
 * node, so only a new attempt can tell.
 */
export class StalledRead extends FlotillaError {}

export async function plainUnary<Service extends RpcService, Name extends MethodNames<Service, false, false>>(
  { pool, closing }: PlainContext,
  service: Service,
  name: Name,
  request: RequestOf<Service, Name>,
  attempt: UnaryAttempt,
): Promise<ResponseOf<Service, Name>> {
  const connection = pool.connection(attempt.address, 'calls');
  const { signal, release } = linkSignals([closing, attempt.signal]);
  try {
    return await connection.unaryOf(service, name, request, { timeoutMs: attempt.timeoutMs, signal });
  } catch (error) {
    pool.dropIfBroken(connection);
    throw error;
  } finally {
    release();
  }
}

interface PlainReadOptions {
  readonly lane?: Lane;
  /** The read has begun with its first response, and not already with its headers. */
  readonly beginsAtOnce?: boolean;
  /** Silence is normal, and reopening the read would lose non-durable events. */
  readonly isTail?: boolean;
}

export function plainResponses<Service extends RpcService, Name extends MethodNames<Service, false, true>>(
  { context, address, connectTimeoutMs, beginTimeoutMs, stallTimeoutMs, signals }: PlainAttempt,
  service: Service,
  method: Name,
  request: RequestOf<Service, Name>,
  { lane = 'bulk', beginsAtOnce = false, isTail = false }: PlainReadOptions = {},
): Responses<ResponseOf<Service, Name>> {
  const connection = context.pool.connection(address, lane);
  const { signal, release } = linkSignals([context.closing, ...signals]);
  const call = connection.serverStreamOf(service, method, request, { signal });
  const progress = refreshMembersDuring(context, connection, call, isTail ? (why) => call.cancel(why) : undefined);
  const responses = call[Symbol.asyncIterator]();
  let overdue: NodeJS.Timeout | undefined;
  let hasBegun = false;
  const timeOut = (): void => call.cancel(responseTimeoutError(address, beginTimeoutMs));
  const stall = (): void => call.cancel(new StalledRead('DEADLINE_EXCEEDED', `${address} has stopped responding`));
  const startTimer = (): void => {
    clearTimeout(overdue);
    if (!hasBegun) overdue = setTimeout(timeOut, beginTimeoutMs);
    else if (!isTail) overdue = setTimeout(stall, stallTimeoutMs);
  };
  if (!beginsAtOnce)
    call.onHeaders(() => {
      hasBegun = true;
      if (overdue !== undefined) startTimer();
    });
  return {
    async next() {
      try {
        if (!hasBegun) await connected(connection, call, connectTimeoutMs);
        startTimer();
        const next = await responses.next();
        progress();
        return next.done === true ? undefined : next.value;
      } catch (error) {
        context.pool.dropIfBroken(connection);
        throw error;
      } finally {
        hasBegun = true;
        clearTimeout(overdue);
        overdue = undefined;
      }
    },
    close() {
      release();
      call.cancel();
    },
  };
}
