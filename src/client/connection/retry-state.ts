import { FlotillaError, LIMITS } from '../../base/index.ts';
import { summaryOfFailure } from '../../grpc-transport/index.ts';
import { AdaptiveTimeout } from './adaptive-timeout.ts';
import { BackOff } from './back-off.ts';
import type { ClientContext } from './client-context.ts';
import type { Hosts } from './hosts.ts';
import { isNoResponse } from './node-records.ts';
import { clientClosed, pause, throwIfAborted } from './signals.ts';

export { clientClosed };

export interface AttemptOptions {
  /** The call has no side effects, so it is retried even after an unknown outcome. */
  readonly isRead?: boolean;
  /** Cancels the call, as does closing the client. */
  readonly signal?: AbortSignal | undefined;
  /** Also cancels the call. Aborted when the application exits an iteration early. */
  readonly stop?: AbortSignal | undefined;
  /** The call runs on the leader. If the client cannot reach that node, another one relays the call. */
  readonly needsLeader?: boolean;
  /** When the timeout started to run, in real time, if the call has already waited in a queue. */
  readonly startMs?: number;
}

/** Overrides the default retry policy for one failure. */
export interface RetryOverride {
  /** Retry even though the error is not normally retryable. */
  readonly shouldRetry?: boolean;
  /** Keep retrying past the call's timeout. */
  readonly isEndless?: boolean;
  /** The call may legitimately be idle for a long time, so its timeout starts at the first failure. */
  readonly mayIdle?: boolean;
}

/**
 * The retry state of one call. Decides from the error code whether to retry, on which node, after what delay and for
 * how long. All calls share this policy. Timeouts are in running time.
 */
export class RetryState {
  /** The node for the current attempt. */
  address: string;
  /** With `needsLeader`, whether that node must relay the attempt. */
  isRelayed = false;
  private readonly context: ClientContext;
  private readonly options: AttemptOptions;
  private readonly backOff: BackOff;
  private readonly responseTimeout: AdaptiveTimeout;
  private lastProgressMs: number;
  /** When the timeout started to run for the failures since the last progress. */
  private timeoutStartMs: number | undefined;
  /** Whether the last failure is retried without a time limit. */
  private isEndless = false;
  /** When the current attempt started. Undefined once the node has responded. */
  private attemptStartMs: number | undefined;
  private hasResponded = false;
  /** The most informative error so far, which is reported if the call times out. */
  private bestFailure: FlotillaError | undefined;
  /** The error of a write attempt that may have taken effect. Later rejections do not rule that out. */
  private uncertainFailure: FlotillaError | undefined;
  /** The first failure since the last progress. Reports about nodes from before it may be outdated. */
  private outageMs: number | undefined;
  /** When another cluster first responded since this client's cluster last did. */
  private foreignSinceMs: number | undefined;

  constructor(context: ClientContext, options: AttemptOptions) {
    this.context = context;
    this.options = options;
    const queuedMs = options.startMs === undefined ? 0 : context.clock.nowMs() - options.startMs;
    this.attemptStartMs = context.clock.runningMs();
    this.lastProgressMs = this.attemptStartMs - queuedMs;
    this.backOff = new BackOff(context.cluster);
    this.responseTimeout = new AdaptiveTimeout(context.hosts, context.pool.firstContact);
    this.address = context.hosts.preferred;
    this.throwIfStopped();
  }

  /**
   * How long to wait for the current node before trying another: `times` the response timeout, capped at the call's
   * remaining time.
   */
  attemptTimeoutMs(times = 1): number {
    return Math.ceil(Math.min(this.leftMs, times * this.responseTimeout.ms));
  }

  /**
   * The timeout for a write attempt: the call's remaining time, capped at `times` the response timeout. Even the last
   * attempt gets a full response timeout, because cutting it short would turn a rejection into an unknown outcome.
   */
  writeTimeoutMs(times = Number.POSITIVE_INFINITY): number {
    const usualMs = this.responseTimeout.ms;
    return Math.ceil(Math.max(Math.min(this.leftMs, times * usualMs), Math.min(usualMs, this.timeLimitMs)));
  }

  /** The time remaining until the call times out. */
  private get leftMs(): number {
    if (this.isEndless) return Number.POSITIVE_INFINITY;
    return Math.max(
      1,
      (this.timeoutStartMs ?? this.lastProgressMs) + this.timeLimitMs - this.context.clock.runningMs(),
    );
  }

  /** Records that the current node has responded. */
  recordResponse(): void {
    this.hasResponded = true;
    this.responseTimeout.recordResponse();
    this.attemptStartMs = undefined;
    this.context.onConnected(this.address);
  }

  /** Records progress, which restarts the call's timeout. Merely reconnecting does not count as progress. */
  progress(): void {
    this.backOff.succeeded();
    this.bestFailure = undefined;
    this.uncertainFailure = undefined;
    this.outageMs = undefined;
    this.foreignSinceMs = undefined;
    this.timeoutStartMs = undefined;
    this.isEndless = false;
    this.lastProgressMs = this.context.clock.runningMs();
  }

  throwIfStopped(): void {
    if (this.context.closing.aborted) throw clientClosed();
    throwIfAborted(this.options.signal);
    throwIfAborted(this.options.stop);
  }

  /** Handles a failed attempt: picks the next node and backs off. Throws if the call must not be retried. */
  async failed(
    failure: FlotillaError,
    { shouldRetry = false, isEndless: retriesForever = false, mayIdle = false }: RetryOverride = {},
  ): Promise<void> {
    const { hosts, clock, closing } = this.context;
    const { isRead = false, signal, stop } = this.options;
    this.throwIfStopped();
    // Another host may belong to the right cluster, or run a version that supports the call.
    const isForeign = failure.code === 'FOREIGN_NODE' && hosts.all.length > 1;
    if (!shouldRetry && !isForeign && !failure.retryable && !(isRead && failure.uncertain)) throw this.final(failure);
    if (!isRead && failure.uncertain) this.uncertainFailure = failure;
    this.record(failure, isForeign);
    const isEndless = retriesForever && !this.isClusterReplaced(failure);
    // A preceding outage does not count against the timeout, because a restarted node may still be catching up.
    if (!isEndless) this.timeoutStartMs ??= this.isEndless || mayIdle ? clock.runningMs() : this.lastProgressMs;
    this.isEndless = isEndless;
    const retryAfterMs = this.delayAfter(failure);
    const { bestFailure = failure } = this;
    if (!isEndless && this.leftMs <= Math.max(1, retryAfterMs))
      throw this.final(
        isNoResponse(bestFailure) ? unreachableError(hosts, bestFailure, this.timeLimitMs) : bestFailure,
      );
    this.moveOn(failure, retryAfterMs > 0);
    const delayMs = Math.max(retryAfterMs, this.backOff.nextMs(this.leftMs));
    await pause(delayMs, [closing, signal, stop]);
    this.throwIfStopped();
    this.attemptStartMs = clock.runningMs();
  }

  private record(failure: FlotillaError, isForeign: boolean): void {
    const { hosts, pool, clock, connectTimeoutMs } = this.context;
    const nowMs = clock.nowMs();
    this.outageMs ??= nowMs;
    if (failure.code === 'FOREIGN_NODE') this.foreignSinceMs ??= nowMs;
    pool.nodes.report(this.address, failure);
    if (this.attemptStartMs !== undefined) {
      const waitedMs = clock.runningMs() - this.attemptStartMs;
      this.responseTimeout.recordTimeout(waitedMs);
      pool.firstContact.failedAfter(waitedMs, Math.min(this.leftMs, connectTimeoutMs));
    }
    if (!isForeign && !isNoResponse(failure)) this.hasResponded = true;
    if (this.bestFailure === undefined || !isNoResponse(failure)) this.bestFailure = failure;
    // Make later calls start with another host.
    if (isNoResponse(failure) || failure.reason === 'DISK_HANGING') hosts.failed(this.address);
    // That node still lists the other members.
    if (failure.reason === 'DISK_HANGING') this.context.onConnected(this.address);
  }

  private moveOn(failure: FlotillaError, isDelayed: boolean): void {
    const { hosts, pool } = this.context;
    const { isRead = false, needsLeader = false } = this.options;
    const leader = isRead && !needsLeader ? undefined : failure.leader;
    // This node cannot relay more calls, so the leader is tried again.
    if (failure.code === 'TOO_MANY_REQUESTS') this.outageMs = undefined;
    this.isRelayed = false;
    // Rate limits are per node. Stay on this node instead of evading its limit by switching to the next.
    if (isDelayed && !(needsLeader && leader !== undefined)) return;
    // A unary write has no use for a relay, because a follower forwards it whenever it can.
    const sinceMs = (needsLeader ? this.outageMs : undefined) ?? Number.POSITIVE_INFINITY;
    const choice = pool.nodes.choose(hosts, { contacted: this.address, leader, sinceMs, canRelay: needsLeader });
    this.address = choice.address;
    this.isRelayed = choice.isRelayed;
  }

  /** Unlike the delay of a rate limit, that of NOT_READY is an estimate, so a last attempt precedes the timeout. */
  private delayAfter({ code, retryAfterMs = 0 }: FlotillaError): number {
    const untilLastMs = this.leftMs - LIMITS.clientOverdueMs;
    return code === 'NOT_READY' && untilLastMs > 0 ? Math.min(retryAfterMs, Math.ceil(untilLastMs)) : retryAfterMs;
  }

  /** If the addresses now belong to another cluster, waiting is pointless. */
  private isClusterReplaced(failure: FlotillaError): boolean {
    if (this.foreignSinceMs === undefined) return false;
    if (failure.code === 'FOREIGN_NODE' || isNoResponse(failure))
      return this.context.pool.nodes.isReplaced(this.context.hosts, this.foreignSinceMs);
    this.foreignSinceMs = undefined;
    this.timeoutStartMs = undefined;
    return false;
  }

  private final(failure: FlotillaError): FlotillaError {
    if (this.uncertainFailure === undefined || failure.uncertain) return failure;
    const earlier = this.uncertainFailure.message;
    const message = `an earlier attempt may have taken effect (${earlier}); last error: ${failure.message}`;
    return new FlotillaError('OUTCOME_UNKNOWN', message, { cause: failure });
  }

  /**
   * The call's time limit. The shorter connect timeout applies if the addresses may be wrong: no node of this cluster
   * has ever responded, or a node of another cluster has.
   */
  private get timeLimitMs(): number {
    const { cluster, pool, timeoutMs, connectTimeoutMs } = this.context;
    const isFound =
      (this.hasResponded || cluster.isPinned || pool.firstContact.hasResponded) &&
      this.bestFailure?.code !== 'FOREIGN_NODE';
    return isFound ? timeoutMs : connectTimeoutMs;
  }
}

/** Builds the error for a call that reached no node. It reports the time limit of the call, not of one attempt. */
export function unreachableError(hosts: Hosts, cause: FlotillaError, limitMs: number): FlotillaError {
  const { reason } = cause;
  const why = summaryOfFailure(cause, limitMs);
  // A proxy that handles gRPC as HTTP/1.1 waits for the end of the request, so the only symptom is a timeout.
  const ofProxy = hosts.discovers || reason === 'CONNECTION_REFUSED' ? '' : ', and does the proxy forward gRPC';
  const hint = reason === 'PROTOCOL_MISMATCH' ? '' : `is one running there${ofProxy}? `;
  return new FlotillaError('UNREACHABLE', `no node can be reached at ${hosts.all.join(', ')}; ${hint}${why}`, {
    cause,
    reason: cause.code === 'UNREACHABLE' ? reason : undefined,
  });
}
