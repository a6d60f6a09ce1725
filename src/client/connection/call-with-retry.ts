import { type FlotillaError, hasCode, present, toFlotillaError, versionError } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import type { MethodNames, RequestOf, ResponseOf, RpcService } from '../../grpc-transport/index.ts';
import { type Feature, operationOfRpc, requirementOf } from '../../operations/index.ts';
import type { ClientContext } from './client-context.ts';
import { plainUnary, probeConnection } from './plain-calls.ts';
import { type AttemptOptions, RetryState } from './retry-state.ts';
import { carriedMethodOf } from './session/client-session.ts';

/** A version becomes active shortly after its last member has started. */
const ACTIVATION_WAIT_MS = 2000;

export interface RetryOptions extends AttemptOptions {
  /** Whether to retry after an error that is not normally retryable. */
  readonly shouldRetry?: (failure: FlotillaError, waitedMs: number) => boolean;
}

export interface RetryCallOptions extends RetryOptions {
  /** The timeout of a single write attempt. Default: the call's remaining time. */
  readonly attemptMs?: number;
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
  const beginMs = context.clock.nowMs();
  for (;;) {
    try {
      const result = await attempt(retry);
      retry.recordResponse();
      return result;
    } catch (error) {
      const failure = toFlotillaError(error);
      const shouldRetry = options.shouldRetry?.(failure, context.clock.nowMs() - beginMs) === true;
      await retry.failed(failure, { shouldRetry });
    }
  }
}

/**
 * Makes a unary call through {@link withRetry}. The operation's table entry determines whether it is retried after an
 * unknown outcome. `isRead` overrides the entry for one request.
 */
export async function callWithRetry<Service extends RpcService, Name extends MethodNames<Service, false, false>>(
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
  const shouldRetry: RetryOptions['shouldRetry'] = (failure, waitedMs) =>
    (!isRead && operation.effect !== 'write' && failure.uncertain) || options.shouldRetry?.(failure, waitedMs) === true;
  const needed = requirementOf(operation, request);
  if (needed !== undefined) await requireFeature(context, needed, options);
  const attempt = async (retry: RetryState): Promise<ResponseOf<Service, Name>> => {
    if (!isRead) await probeNode(context, retry, options);
    const limitMs = Math.max(attemptMs, context.pool.firstContact.minTimeoutMs);
    const timeoutMs = isRead ? retry.attemptTimeoutMs() : Math.min(retry.writeTimeoutMs(), limitMs);
    // The probe has checked the node's version too.
    const send = isRead ? callNode : sendToNode;
    return await send(context, retry.address, service, name, request, { timeoutMs, signal });
  };
  const call = (startMs?: number): Promise<ResponseOf<Service, Name>> =>
    withRetry(context, { ...(startMs !== undefined && { startMs }), ...options, isRead, shouldRetry }, attempt);
  if (carriedMethodOf(service, name) !== undefined) return await call();
  const key = `${operation.rpc} ${context.stream}`;
  return await context.pool.queues.run({ key, timeoutMs: context.timeoutMs, signal }, call);
}

/** Rejects with UPGRADE_NEEDED unless a feature is active, because an older node would ignore its fields. */
export async function requireFeature(
  context: ClientContext,
  feature: Feature,
  options: AttemptOptions,
  waitMs = ACTIVATION_WAIT_MS,
): Promise<void> {
  const { versionCheck } = context.pool;
  if (versionCheck.has(feature)) return;
  const shouldRetry: RetryOptions['shouldRetry'] = ({ code }, waitedMs) =>
    code === 'UPGRADE_NEEDED' && waitedMs < waitMs;
  await withRetry(context, { ...options, isRead: true, shouldRetry }, async (retry) => {
    const { address } = retry;
    const call = { timeoutMs: retry.attemptTimeoutMs(), signal: options.signal };
    versionCheck.verify(
      address,
      await sendToNode(context, address, proto.ClusterServiceDefinition, 'listMembers', {}, call),
    );
    if (!versionCheck.has(feature)) throw versionError(feature, versionCheck.current);
  });
}

export async function isFeatureActive(context: ClientContext, feature: Feature): Promise<boolean> {
  await requireFeature(context, feature, {}, 0).catch((error: unknown) => {
    if (!hasCode(error, 'UPGRADE_NEEDED')) throw error;
  });
  return context.pool.versionCheck.has(feature);
}

/**
 * Checks that the node responds before a write is sent to it. A write sent to an unresponsive node would have an
 * unknown outcome, and could not be retried on another node.
 */
export async function probeNode(context: ClientContext, retry: RetryState, { signal }: RetryOptions): Promise<void> {
  const connection = context.pool.connection(retry.address, 'calls');
  await probeConnection(context, connection, retry.attemptTimeoutMs(), [signal]);
  retry.recordResponse();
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
  const { pool } = context;
  // A session checks the node's version by itself.
  if (pool.versionCheck.isNeeded && carriedMethodOf(service, name) === undefined) {
    const connection = pool.connection(address, 'calls');
    if (!pool.versionCheck.hasPassed(connection))
      await probeConnection(context, connection, call.timeoutMs, [call.signal]);
  }
  return await sendToNode(context, address, service, name, request, call);
}

function sendToNode<Service extends RpcService, Name extends MethodNames<Service, false, false>>(
  context: ClientContext,
  address: string,
  service: Service,
  name: Name,
  request: RequestOf<Service, Name>,
  call: AttemptLimits,
): Promise<ResponseOf<Service, Name>> {
  if (carriedMethodOf(service, name) === undefined)
    return plainUnary(context, service, name, request, { address, ...call });
  return context.pool.session(address).unaryOf(service, name, request, call, context.closing);
}
