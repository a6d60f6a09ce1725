import { type FlotillaError, present, toFlotillaError } from '../../base/index.js';
import { FEATURES, type Feature, operationOfRpc, requirementOf } from '../../operations/index.js';
import {
  CARRIED,
  type MethodNames,
  probeError,
  type RequestOf,
  type ResponseOf,
  type RpcService,
} from '../../rpc/index.js';
import { proto } from '../../wire/index.js';
import type { ClientContext } from './client-context.js';
import { requireNodeSupport } from './learned-version.js';
import { plainUnary } from './plain-calls.js';
import { orPlain } from './plain-transport.js';
import { type AttemptOptions, RetryState } from './retry-state.js';
import { carriedMethodOf } from './session/client-session.js';

export interface RetryOptions extends AttemptOptions {
  /** Whether to retry after an error that is not normally retryable. */
  readonly shouldRetry?: (failure: FlotillaError, waitedMs: number) => boolean;
}

export interface RetryCallOptions extends RetryOptions {
  /** The timeout of a single write attempt. Default: the call's remaining time. */
  readonly attemptMs?: number;
  /** Sends the request without first checking that the node supports the features that it uses. */
  readonly skipsVersionCheck?: boolean;
  /**
   * The object to check against the operation's version requirements, if the protocol message has a different shape.
   */
  readonly checkedAs?: object;
}

interface AttemptLimits {
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

/**
 * Runs `attempt` against `retry.address` until it succeeds, failing over from node to node. By default, a write that
 * may have taken effect is not retried. For a call with many responses, see `resumableRead`.
 */
export async function withRetry<Result>(
  context: ClientContext,
  options: RetryOptions,
  attempt: (retry: RetryState) => Promise<Result>,
): Promise<Result> {
  const retry = new RetryState(context, options);
  const beginMs = performance.now();
  for (;;) {
    try {
      const result = await attempt(retry);
      retry.recordResponse();
      return result;
    } catch (error) {
      const failure = toFlotillaError(error);
      const shouldRetry = options.shouldRetry?.(failure, performance.now() - beginMs) === true;
      await retry.failed(failure, { shouldRetry });
    }
  }
}

/**
 * Makes a unary call through {@link withRetry}. The operation's table entry determines whether it is retried after an
 * unknown outcome, and which nodes are too old to receive it. `isRead` overrides the entry for one request.
 */
export function callWithRetry<Service extends RpcService, Name extends MethodNames<Service, false, false>>(
  context: ClientContext,
  service: Service,
  name: Name,
  request: RequestOf<Service, Name>,
  options: RetryCallOptions = {},
): Promise<ResponseOf<Service, Name>> {
  const operation = present(
    operationOfRpc(`${service.fullName}/${service.methods[name]?.name}`),
    'the operation is defined',
  );
  const { isRead = operation.effect === 'read', attemptMs = Number.POSITIVE_INFINITY, signal } = options;
  const needed = options.skipsVersionCheck ? undefined : requirementOf(operation, options.checkedAs ?? request);
  const shouldRetry: RetryOptions['shouldRetry'] = (failure, waitedMs) =>
    (!isRead && operation.effect !== 'write' && failure.uncertain) || options.shouldRetry?.(failure, waitedMs) === true;
  return withRetry(context, { ...options, isRead, shouldRetry }, async (retry) => {
    if (!isRead || (needed !== undefined && !context.pool.activeVersion.has(needed)))
      await probeNode(context, retry, options, needed);
    const limitMs = Math.max(attemptMs, context.pool.firstContact.minTimeoutMs);
    const timeoutMs = isRead ? retry.attemptTimeoutMs() : Math.min(retry.writeTimeoutMs(), limitMs);
    return await callNode(context, retry.address, service, name, request, { timeoutMs, signal });
  });
}

/**
 * Checks that the node responds before a write is sent to it. A write sent to an unresponsive node would have an
 * unknown outcome, and could not be retried on another node.
 */
export async function probeNode(
  context: ClientContext,
  retry: RetryState,
  { signal }: RetryOptions,
  needed?: Feature,
): Promise<void> {
  const { address } = retry;
  const timeoutMs = retry.attemptTimeoutMs();
  try {
    const versions = await fetchVersions(context, address, { timeoutMs, signal });
    if (needed !== undefined) requireNodeSupport(address, versions, needed);
  } catch (error) {
    const cause = toFlotillaError(error);
    if (cause.uncertain) throw probeError(address, cause);
    // UNAUTHENTICATED still proves that the node responds, and the actual request may not need a credential.
    if (cause.code !== 'UNAUTHENTICATED' || needed !== undefined) throw cause;
  }
  retry.recordResponse();
}

/** Asks a node for its versions, and records the active one. */
export async function fetchVersions(
  context: ClientContext,
  address: string,
  call: AttemptLimits,
  send = callNode,
): Promise<proto.ListMembersResponse> {
  const versions = await send(context, address, proto.ClusterServiceDefinition, 'listMembers', {}, call);
  context.pool.activeVersion.learn(versions);
  return versions;
}

/** Makes one attempt, within the session if that carries the method, or else over a pooled connection. */
export async function callNode<Service extends RpcService, Name extends MethodNames<Service, false, false>>(
  context: ClientContext,
  address: string,
  service: Service,
  name: Name,
  request: RequestOf<Service, Name>,
  call: AttemptLimits,
): Promise<ResponseOf<Service, Name>> {
  const method = carriedMethodOf(service, name);
  const isTooNew = method === CARRIED.findReceipt && !context.pool.activeVersion.has(FEATURES.sessionReceipts);
  // `listMembers` is the probe before a write, and must test the connection that the write will use.
  if (method === undefined || isTooNew || method === CARRIED.listMembers)
    return await plainUnary(context, service, name, request, { address, ...call });
  return await callInSession(context, address, service, name, request, call);
}

/** Makes one attempt at a method that sessions carry. */
export function callInSession<Service extends RpcService, Name extends MethodNames<Service, false, false>>(
  context: ClientContext,
  address: string,
  service: Service,
  name: Name,
  request: RequestOf<Service, Name>,
  call: AttemptLimits,
): Promise<ResponseOf<Service, Name>> {
  const { pool, closing } = context;
  return orPlain(pool.session(address)?.unaryOf(service, name, request, call, closing), () =>
    pool.plain(address).unary(context, service, name, request, { address, ...call }),
  );
}
