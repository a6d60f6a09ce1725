/** Calls that have a gRPC stream of their own, on a pooled connection. */
import { FlotillaError, LIMITS } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import {
  type MethodNames,
  type RequestOf,
  type ResponseOf,
  type RpcClient,
  type RpcService,
  responseTimeoutError,
} from '../../grpc-transport/index.ts';
import { connected } from './connected.ts';
import type { Hosts } from './hosts.ts';
import { refreshMembersDuring } from './member-discovery.ts';
import { linkSignals } from './signals.ts';
import type { VersionCheck } from './version-check.ts';

/**
 * The connections for plain calls. `calls`: calls with one response. `bulk`: listings and backups. `publishes`:
 * non-durable events.
 */
export type Lane = 'calls' | 'bulk' | 'publishes';

export type Connection = RpcClient<typeof proto.EventServiceDefinition>;

/** Keepalive settings, which determine how quickly a paused or disconnected node is detected. */
export const KEEPALIVE = {
  keepaliveTimeMs: LIMITS.clientKeepaliveTimeMs,
  keepaliveTimeoutMs: LIMITS.clientKeepaliveTimeoutMs,
} as const;

/** The part of the connection pool that plain calls use. */
interface Lanes {
  readonly versionCheck: VersionCheck;
  connection(address: string, lane: Lane): Connection;
  dropIfBroken(connection: Connection): void;
}

interface PlainContext {
  readonly pool: Lanes;
  readonly hosts: Hosts;
  readonly closing: AbortSignal;
  readonly timeoutMs: number;
}

/** One attempt at a call with one response. */
interface UnaryAttempt {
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

/** Checks that the node responds on a pooled connection, and that it is not too old. */
export async function probeConnection(
  { pool, closing }: PlainContext,
  connection: Connection,
  timeoutMs: number,
  signals: PlainAttempt['signals'],
): Promise<void> {
  const { signal, release } = linkSignals([closing, ...signals]);
  try {
    await pool.versionCheck.probe(connection, { timeoutMs, signal });
  } catch (error) {
    pool.dropIfBroken(connection);
    throw error;
  } finally {
    release();
  }
}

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

/** Makes one attempt at a call with many responses. */
export function plainResponses<Service extends RpcService, Name extends MethodNames<Service, false, true>>(
  attempt: PlainAttempt,
  service: Service,
  method: Name,
  request: RequestOf<Service, Name>,
): Responses<ResponseOf<Service, Name>> {
  const { context, address, beginTimeoutMs, signals } = attempt;
  const connection = context.pool.connection(address, 'bulk');
  let responses: Responses<ResponseOf<Service, Name>> | undefined;
  const begin = async (): Promise<ResponseOf<Service, Name> | undefined> => {
    if (!context.pool.versionCheck.hasPassed(connection))
      await probeConnection(context, connection, beginTimeoutMs, signals);
    responses = responsesOn(connection, attempt, service, method, request);
    return await responses.next();
  };
  return { next: () => responses?.next() ?? begin(), close: () => responses?.close() };
}

function responsesOn<Service extends RpcService, Name extends MethodNames<Service, false, true>>(
  connection: Connection,
  { context, address, connectTimeoutMs, beginTimeoutMs, stallTimeoutMs, signals }: PlainAttempt,
  service: Service,
  method: Name,
  request: RequestOf<Service, Name>,
): Responses<ResponseOf<Service, Name>> {
  const { signal, release } = linkSignals([context.closing, ...signals]);
  const call = connection.serverStreamOf(service, method, request, { signal });
  refreshMembersDuring(context, connection, call);
  const responses = call[Symbol.asyncIterator]();
  let overdue: NodeJS.Timeout | undefined;
  let hasBegun = false;
  const timeOut = (): void => call.cancel(responseTimeoutError(address, beginTimeoutMs));
  const stall = (): void => call.cancel(new StalledRead('DEADLINE_EXCEEDED', `${address} has stopped responding`));
  const startTimer = (): void => {
    clearTimeout(overdue);
    overdue = hasBegun ? setTimeout(stall, stallTimeoutMs) : setTimeout(timeOut, beginTimeoutMs);
  };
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
