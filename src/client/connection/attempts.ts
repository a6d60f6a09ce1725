import { FlotillaError, LIMITS, messageOf } from '../../base/index.js';
import type { ClusterPin } from '../../rpc/index.js';
import type { DeprecatedClientOptions } from '../compat/deprecated-options.js';
import { AnswerTimeout } from './answer-timeout.js';
import type { ConnectionPool } from './connection-pool.js';
import type { Hosts } from './hosts.js';
import type { IncarnationPin } from './incarnation-pin.js';
import { pause, requireUnstopped } from './signals.js';

/** What all calls of a client share. */
export interface ClientContext {
  readonly hosts: Hosts;
  /** The cluster that was met first: another one is refused. */
  readonly cluster: ClusterPin;
  /** @internal Its type would pull grpc-js into the published declarations. */
  readonly pool: ConnectionPool;
  readonly stream: string;
  readonly incarnation: IncarnationPin;
  readonly followLeader: boolean;
  readonly compression?: boolean;
  readonly deprecated?: DeprecatedClientOptions;
  /** A call fails after this time without getting any further … */
  readonly timeoutMs: number;
  /** … and after this one where no node has answered at all. */
  readonly connectTimeoutMs: number;
  /** Aborted when the client is closed. */
  readonly closing: AbortSignal;
  /** @internal Running workers, which `close()` waits for. */
  readonly workers?: Set<Promise<void>>;
  readonly onConnected: (address: string) => void;
}

export interface AttemptOptions {
  /** The call has no effect: it is made again also where it is not known what became of it. */
  readonly isRead?: boolean;
  /** Ends the call, beside the client's closing. */
  readonly signal?: AbortSignal | undefined;
  /** Also ends the call: aborted when the application leaves an iteration. */
  readonly stop?: AbortSignal | undefined;
}

/** What a call makes of a failure where the table of errors does not say it. */
export interface Leniency {
  /** The failure is not final, though the table says so. */
  readonly goesOn?: boolean;
  /** Time does not make it final either. */
  readonly isEndless?: boolean;
  /** The call may rightly have had nothing to tell for long: its time runs from its first failure on. */
  readonly mayIdle?: boolean;
}

/**
 * The pause before the next attempt: doubles with each failure in a row, with jitter, so that the clients of a node
 * that went away don't return in step.
 */
export class BackOff {
  failuresInRow = 0;

  /** Counts a failure and says how long to wait after it, in milliseconds. */
  nextMs(): number {
    const full = Math.min(LIMITS.clientBackoffMaxMs, LIMITS.clientBackoffMinMs * 2 ** Math.min(this.failuresInRow, 10));
    this.failuresInRow++;
    return full * (0.5 + Math.random() / 2);
  }

  succeeded(): void {
    this.failuresInRow = 0;
  }
}

/**
 * The attempts of one call, at one node after another: the one place where it is decided, by the table of errors, what
 * is tried again, where, when, and for how long.
 */
export class Attempts {
  /** The node to ask now. */
  address: string;
  private readonly context: ClientContext;
  private readonly options: AttemptOptions;
  private readonly backOff = new BackOff();
  private readonly answerTimeout: AnswerTimeout;
  private lastProgressMs = performance.now();
  /** Since when there are failures, after the last progress, that time makes final. */
  private runsOutSinceMs: number | undefined;
  /** Time does not make the last failure final. */
  private isEndless = false;
  /** When the node was asked that has not answered. */
  private askedMs: number | undefined = performance.now();
  private answered = false;
  /** What says most of why there was no success so far. */
  private reason: FlotillaError | undefined;
  /** An attempt at a change that may have taken effect. Later refusals say nothing of it. */
  private doubt: FlotillaError | undefined;
  /** The addresses at which another cluster has answered since this client's cluster last did. */
  private foreign: Set<string> | undefined;

  constructor(context: ClientContext, options: AttemptOptions) {
    this.context = context;
    this.options = options;
    this.answerTimeout = new AnswerTimeout(context.hosts, context.pool.firstContact);
    this.address = context.hosts.preferred;
    this.throwIfStopped();
  }

  /** How long the node that is asked now may take, before another one is asked; or so many `times` as long. */
  overdueMs(times = 1): number {
    return Math.ceil(Math.min(this.leftMs, times * this.answerTimeout.ms));
  }

  /**
   * How long the node may take for a change: what is left of the call's time, or so many `times` the usual time of an
   * answer. The last attempt gets that usual time, too. If it were cut short, a refusal would end as an unknown
   * outcome.
   */
  changeMs(times = Number.POSITIVE_INFINITY): number {
    const usualMs = this.answerTimeout.ms;
    return Math.ceil(Math.max(Math.min(this.leftMs, times * usualMs), Math.min(usualMs, this.patienceMs)));
  }

  /** What is left of the call's time. */
  private get leftMs(): number {
    if (this.isEndless) return Number.POSITIVE_INFINITY;
    return Math.max(1, (this.runsOutSinceMs ?? this.lastProgressMs) + this.patienceMs - performance.now());
  }

  /** The node has answered. */
  contact(): void {
    this.answered = true;
    this.answerTimeout.answered();
    this.askedMs = undefined;
    this.context.onConnected(this.address);
  }

  /** The call got further: its time begins anew. Being let in again and again is no progress. */
  progress(): void {
    this.backOff.succeeded();
    this.reason = undefined;
    this.doubt = undefined;
    this.foreign = undefined;
    this.runsOutSinceMs = undefined;
    this.isEndless = false;
    this.lastProgressMs = performance.now();
  }

  throwIfStopped(): void {
    if (this.context.closing.aborted) throw clientClosed();
    requireUnstopped(this.options.signal);
    requireUnstopped(this.options.stop);
  }

  /** After a failed attempt: waits, and chooses the next node. Throws where the failure is final. */
  async failed(
    failure: FlotillaError,
    { goesOn = false, isEndless: outlastsOutages = false, mayIdle = false }: Leniency = {},
  ): Promise<void> {
    const { hosts, closing, pool, connectTimeoutMs } = this.context;
    const { isRead = false, signal, stop } = this.options;
    this.throwIfStopped();
    // Another host may be of the right cluster, or of a version that knows the call.
    const isForeign = failure.code === 'FOREIGN_NODE' && hosts.all.length > 1;
    if (!goesOn && !isForeign && !failure.retryable && !(isRead && failure.uncertain)) throw this.final(failure);
    if (!isRead && failure.uncertain) this.doubt = failure;
    if (this.askedMs !== undefined) {
      const waitedMs = performance.now() - this.askedMs;
      this.answerTimeout.gaveUpAfter(waitedMs);
      pool.firstContact.failedAfter(waitedMs, Math.min(this.leftMs, connectTimeoutMs));
    }
    if (!isForeign && !isSilence(failure)) this.answered = true;
    if (this.reason === undefined || !isSilence(failure)) this.reason = failure;
    // Further calls do not begin with it.
    if (isSilence(failure)) hosts.failed(this.address);
    const isEndless = outlastsOutages && !this.isClusterReplaced(failure);
    // The time of an outage before it does not count: the node that is back may not be as far as the others yet.
    if (!isEndless) this.runsOutSinceMs ??= this.isEndless || mayIdle ? performance.now() : this.lastProgressMs;
    this.isEndless = isEndless;
    const { retryAfterMs = 0 } = failure;
    if (!isEndless && this.leftMs <= Math.max(1, retryAfterMs))
      throw this.final(isSilence(this.reason) ? unreachableError(hosts, this.reason, this.patienceMs) : this.reason);
    // Each node has a rate limit of its own: it is not got round by asking the next one.
    if (retryAfterMs === 0) this.address = (isRead ? undefined : failure.leader) ?? hosts.after(this.address);
    await pause(Math.max(retryAfterMs, this.backOff.nextMs()), [closing, signal, stop]);
    this.throwIfStopped();
    this.askedMs = performance.now();
  }

  /** Records a failure. If most addresses now belong to another cluster, as after a restore, waiting is pointless. */
  private isClusterReplaced(failure: FlotillaError): boolean {
    if (failure.code === 'FOREIGN_NODE') this.foreign = new Set(this.foreign).add(this.address);
    else if (this.foreign !== undefined && !isSilence(failure)) {
      this.foreign = undefined;
      this.runsOutSinceMs = undefined;
    }
    return (this.foreign?.size ?? 0) > this.context.hosts.all.length / 2;
  }

  private final(failure: FlotillaError): FlotillaError {
    if (this.doubt === undefined || failure.uncertain) return failure;
    const message = `an earlier attempt may have taken effect (${this.doubt.message}); last error: ${failure.message}`;
    return new FlotillaError('OUTCOME_UNKNOWN', message, { cause: failure });
  }

  /** Short where the addresses may be wrong altogether: no node of this cluster was ever met, or one of another is. */
  private get patienceMs(): number {
    const { cluster, pool, timeoutMs, connectTimeoutMs } = this.context;
    const isFound =
      (this.answered || cluster.isMet || pool.firstContact.hasResponded) && this.reason?.code !== 'FOREIGN_NODE';
    return isFound ? timeoutMs : connectTimeoutMs;
  }
}

export function clientClosed(): FlotillaError {
  return new FlotillaError('CANCELLED', 'the client is closed');
}

/** No node has said anything: what one has answered before says more. */
function isSilence({ code }: FlotillaError): boolean {
  return code === 'UNREACHABLE' || code === 'DEADLINE_EXCEEDED';
}

/** The error of a call that found no node. It reports the call's time limit in place of that of one attempt. */
export function unreachableError(hosts: Hosts, cause: unknown, limitMs: number): FlotillaError {
  const reason = messageOf(cause)
    .replace(/^.*can't be reached: /s, '')
    .replace(/ within [\d.]+ m?s\b/, ` within ${limitMs} ms`);
  const hint = reason.startsWith('the server') ? '' : 'is one running there? ';
  return new FlotillaError('UNREACHABLE', `no node can be reached at ${hosts.all.join(', ')}; ${hint}${reason}`, {
    cause,
  });
}
