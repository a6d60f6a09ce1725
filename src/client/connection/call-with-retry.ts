import { FlotillaError, toFlotillaError } from '../../base/index.js';
import type { MethodNames, RequestOf, ResponseOf, RpcService } from '../../rpc/index.js';
import { proto } from '../../wire/index.js';
import { type AttemptOptions, type ClientContext, RetryState } from './retry-state.js';
import { type CallOptions, linkSignals, signalOf } from './signals.js';

export interface RetryOptions extends AttemptOptions {
  /** Whether to retry after an error that is not normally retryable. */
  readonly shouldRetry?: (failure: FlotillaError, waitedMs: number) => boolean;
}

export interface RetryCallOptions extends RetryOptions {
  /** The timeout of a single write attempt. Default: the call's remaining time. */
  readonly attemptMs?: number;
  /** A feature that the request uses. The request is never sent to a node that is older than `since`. */
  readonly feature?: string | undefined;
  /** The release that added the feature. Default: 0.2.0. */
  readonly since?: keyof typeof CLUSTER_VERSIONS;
}

/** The highest cluster version that each release supports. Earlier releases do not report one. */
const CLUSTER_VERSIONS = { '0.2.0': 4, '0.3.0': 5 } as const;

/** Marks a call as idempotent, so it is retried after an unknown outcome. */
export function idempotent(options: CallOptions): RetryCallOptions {
  return { signal: signalOf(options), shouldRetry: ({ uncertain }) => uncertain };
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

/** Makes a unary call through {@link withRetry}. */
export function callWithRetry<Service extends RpcService, Name extends MethodNames<Service, false, false>>(
  context: ClientContext,
  service: Service,
  name: Name,
  request: RequestOf<Service, Name>,
  options: RetryCallOptions = {},
): Promise<ResponseOf<Service, Name>> {
  const { isRead = false, attemptMs = Number.POSITIVE_INFINITY, signal } = options;
  return withRetry(context, options, async (retry) => {
    if (!isRead || options.feature !== undefined) await probeNode(context, retry, options);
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
  { signal, feature, since = '0.2.0' }: RetryCallOptions,
): Promise<void> {
  const { address } = retry;
  const timeoutMs = retry.attemptTimeoutMs();
  try {
    const call = { timeoutMs, signal };
    const { highestVersion } = await callNode(
      context,
      address,
      proto.ClusterServiceDefinition,
      'listMembers',
      {},
      call,
    );
    if (feature !== undefined && highestVersion < CLUSTER_VERSIONS[since])
      throw new FlotillaError('UPGRADE_NEEDED', `${address} does not support ${feature}; upgrade to ${since} or later`);
  } catch (error) {
    const cause = toFlotillaError(error);
    if (cause.uncertain)
      throw new FlotillaError('UNREACHABLE', `${address} is not responding: ${cause.message}`, { cause });
    // UNAUTHENTICATED still proves that the node responds, and the actual request may not need a credential.
    if (cause.code !== 'UNAUTHENTICATED' || feature !== undefined) throw cause;
  }
  retry.recordResponse();
}

/** Makes one attempt, over a pooled connection. */
export async function callNode<Service extends RpcService, Name extends MethodNames<Service, false, false>>(
  { pool, closing }: ClientContext,
  address: string,
  service: Service,
  name: Name,
  request: RequestOf<Service, Name>,
  call: { readonly timeoutMs: number; readonly signal: AbortSignal | undefined },
): Promise<ResponseOf<Service, Name>> {
  const connection = pool.connection(address, 'calls');
  const { signal, release } = linkSignals([closing, call.signal]);
  try {
    return await connection.unaryOf(service, name, request, { timeoutMs: call.timeoutMs, signal });
  } catch (error) {
    pool.dropIfBroken(connection);
    throw error;
  } finally {
    release();
  }
}
