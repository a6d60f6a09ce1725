import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import { FlotillaError, hasCode, LIMITS, messageOf, oneLine } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import { CallbackFailure } from '../connection/resumable-read.ts';
import { clientClosed } from '../connection/retry-state.ts';
import { abortable, onAbort, pause } from '../connection/signals.ts';
import { framesOf } from '../consumers/error-text.ts';
import { orderRulesOf } from '../consumers/group-options.ts';
import { warn, warnOnce } from '../options/warnings.ts';
import type { Event } from '../read/event.ts';
import { outsideTrace } from '../tracing/process-span.ts';
import { callApplication } from './application-calls.ts';
import { ForeignCheckpoint } from './checkpoints.ts';
import { type Definition, Epoch, isUnknownEvent } from './epoch.ts';
import { Lease, pollMsOf, Superseded } from './lease.ts';
import { failedRunsOf, LOCAL_INSTANCES, type LocalInstance } from './local-instances.ts';
import { getStatus, PROJECTION, type Status, selectionOf, statusOf } from './projection-info.ts';
import type { ProjectionHandler, ProjectionRunOptions } from './projection-options.ts';
import { warnOfMissedEvents } from './replay.ts';
import { Retries } from './retries.ts';
import { requireSharedFile } from './shared-file-check.ts';
import { SqliteCheckpoint } from './sqlite-checkpoint.ts';

/** One running copy of a projection. It alternates between standby and active. */
export class Instance<Out, Transaction> {
  private readonly definition: Definition<Out>;
  private readonly handler: ProjectionHandler<Out, Transaction>;
  private readonly options: ProjectionRunOptions<Transaction>;
  private readonly leaseMs: number;
  private readonly id = newInstanceId();
  private readonly stop = new AbortController();
  /** Aborted when stopping takes too long. */
  private readonly abandon = new AbortController();
  private readonly retries = new Retries();
  /** The response to the last attempt to acquire the lease. */
  private status: Status | undefined;
  private hasSentDefinitions = false;
  /** The current epoch, or the one that has just failed. */
  private epoch: Epoch<Out, Transaction> | undefined;

  constructor(
    definition: Definition<Out>,
    handler: ProjectionHandler<Out, Transaction>,
    options: ProjectionRunOptions<Transaction>,
  ) {
    this.definition = definition;
    this.handler = handler;
    this.options = options;
    this.leaseMs = options.leaseMs ?? LIMITS.projectionLeaseMs;
  }

  async run(): Promise<void> {
    const { stop, abandon } = this;
    const { context, name } = this.definition;
    const { signal, checkpoint: store } = this.options;
    let timer: NodeJS.Timeout | undefined;
    onAbort([stop.signal], () => {
      timer = setTimeout(() => abandon.abort(), LIMITS.projectionStopMs);
    });
    const unlink = onAbort([signal, context.closing], () => stop.abort());
    const done = abortable(
      outsideTrace(() => this.loop()),
      abandon.signal,
      'CANCELLED',
    );
    const local: LocalInstance = {
      id: this.id,
      context,
      name,
      store,
      incarnation: () => this.status?.incarnation,
      verify: () => this.epoch?.verify(),
      stop() {
        stop.abort();
        return done;
      },
    };
    LOCAL_INSTANCES.add(local);
    failedRunsOf(context).delete(name.toLowerCase());
    try {
      await done;
    } catch (error) {
      if (!abandon.signal.aborted) {
        if (store !== undefined) failedRunsOf(context).set(name.toLowerCase(), { store, error });
        throw error;
      }
    } finally {
      LOCAL_INSTANCES.delete(local);
      unlink();
      clearTimeout(timer);
    }
    if (signal?.aborted !== true) throw clientClosed();
  }

  /** Stores the projection and its filter. If the call acquires the lease, the lease is released immediately. */
  async register(): Promise<void> {
    await (await this.acquire())?.release();
  }

  private async loop(): Promise<void> {
    const { signal } = this.stop;
    while (!signal.aborted) {
      this.epoch = undefined;
      try {
        const lease = await this.acquire();
        await (lease === undefined ? pause(pollMsOf(this.leaseMs), [signal]) : this.lead(lease));
      } catch (error) {
        if (error instanceof Superseded || (signal.aborted && !(error instanceof CallbackFailure))) continue;
        await this.recover(error);
      }
    }
  }

  /** Reports an error and waits until the next attempt is due. Throws if a retry cannot help. */
  private async recover(error: unknown): Promise<void> {
    const { name } = this.definition;
    const { onError } = this.options;
    if (error instanceof ForeignCheckpoint) throw new FlotillaError('POSITION_MISMATCH', error.message);
    if (hasCode(error, 'POSITION_REMOVED') && this.status !== undefined) {
      const message = `retention overtook projection "${name}"; rebuild it, or seek past the gap: ${error.message}`;
      throw new FlotillaError(error.code, message, { cause: error });
    }
    if (!(error instanceof CallbackFailure) && !(this.status !== undefined && isOutage(error))) throw error;
    const cause = causeOf(error);
    const events = (error instanceof CallbackFailure && this.epoch?.uncommitted) || [];
    const eventId = onlyIdIn(events);
    const isForOthers = events.length > 0 && isUnknownEvent(cause);
    const text = oneLine(textOf(cause));
    if (onError !== undefined) await onError(cause, { eventId });
    else if (!isForOthers) {
      const where = eventId === undefined ? '' : ` at event ${eventId}`;
      warn('FLOTILLA_PROJECTION_FAILED', `projection "${name}" failed${where} and will retry: ${text}`);
    }
    const delayMs = this.retries.failed(events);
    if (!isForOthers || eventId === undefined) return await this.standBy(delayMs, eventId);
    const blocked = `projection "${name}" waits at event ${eventId} for a newer instance: ${text}`;
    await this.standBy(Number.POSITIVE_INFINITY, eventId, onError === undefined ? blocked : undefined);
  }

  /**
   * Waits for the delay, or until an operator intervenes or another instance gets past the failed event. Emits the
   * warning if no instance takes over.
   */
  private async standBy(delayMs: number, eventId: string | undefined, warning?: string): Promise<void> {
    const { context, name } = this.definition;
    const { signal } = this.stop;
    const selection = this.status && selectionOf(this.status);
    const pollMs = pollMsOf(this.leaseMs);
    let vacantMs = 0;
    for (let leftMs = delayMs; ; leftMs -= pollMs) {
      await pause(Math.min(leftMs, pollMs), [signal]);
      if (leftMs <= pollMs || signal.aborted) return;
      // Ignore errors. If one persists, the next attempt to acquire the lease reports it.
      const status = await getStatus(context, name, signal).catch(() => undefined);
      if (status === undefined || selectionOf(status) !== selection) return;
      if (eventId !== undefined && status.checkpoint >= eventId) return;
      if (status.instance === '') vacantMs += pollMs;
      if (warning !== undefined && vacantMs >= LIMITS.takeoverWaitMs) warnOnce('FLOTILLA_PROJECTION_BLOCKED', warning);
    }
  }

  /** Tries to acquire the lease. Stopping does not cancel the call, because that could leak a lease. */
  private async acquire(): Promise<Lease | undefined> {
    const { context } = this.definition;
    const { checkpoint: store } = this.options;
    const before = this.status;
    const status = await this.request();
    this.status = status;
    warnOfMissedEvents(status);
    if (status.instance === this.id) return new Lease(context, status, this.leaseMs);
    if (store instanceof SqliteCheckpoint) await requireSharedFile(store, before, status);
    return undefined;
  }

  private async request(): Promise<Status> {
    const { id: instance, leaseMs, status: last } = this;
    const { context, name, filter, growFilter } = this.definition;
    const joinedGeneration = last?.generation ?? 0;
    const create = last === undefined;
    const request = {
      stream: context.stream,
      name,
      filter,
      create,
      instance,
      leaseMs,
      growFilter,
      joinedGeneration,
      allowPartial: false,
    };
    const kinds = this.hasSentDefinitions ? undefined : this.definition.kinds;
    const replays = {
      definitions: kinds?.definitions,
      orderBy: orderRulesOf((kinds?.definitions && kinds.orderKeys) ?? []),
    };
    // Repeating the call only starts another epoch, so it is retried like a read.
    const callOptions = { isRead: true, signal: this.abandon.signal };
    const response = await callWithRetry(
      context,
      PROJECTION,
      'acquireProjection',
      { replays, ...request },
      callOptions,
    );
    this.hasSentDefinitions = true;
    return statusOf(response);
  }

  private async lead(lease: Lease): Promise<void> {
    const { definition, handler, options, retries } = this;
    const stop = this.stop.signal;
    const abandon = this.abandon.signal;
    const unlink = onAbort([abandon], () => lease.close());
    const epoch = new Epoch({ definition, handler, options, retries, stop, abandon }, lease);
    this.epoch = epoch;
    retries.begin(lease.status.generation);
    let failure: proto.FailureReport | undefined;
    try {
      await epoch.work();
    } catch (error) {
      if (lease.signal.aborted || error instanceof Superseded || isOutage(error) || stop.aborted) throw error;
      // Confirm the lease first, because a rebuild or seek may already have removed the cause of an error that would
      // end the run.
      if (!(error instanceof CallbackFailure)) await lease.confirm();
      // Do not report removed events as a failure, because the leader detects them itself.
      if (!hasCode(error, 'POSITION_REMOVED')) failure = reportOf(error, epoch.uncommitted);
      throw error;
    } finally {
      await callApplication(() => options.onActive?.(false)).finally(() => lease.release(failure).then(unlink));
    }
  }
}

function reportOf(error: unknown, events: readonly Event[]): proto.FailureReport {
  // The conversion replaces lone surrogates, which the protocol does not allow.
  const message = Buffer.from(textOf(causeOf(error)).slice(0, LIMITS.projectionErrorLength)).toString();
  return {
    message: message || 'an error without a message',
    stack: textOf(causeOf(error), framesOf).toWellFormed(),
    eventId: onlyIdIn(events) ?? '',
    through: events.at(-1)?.id ?? '',
    isMismatch: error instanceof ForeignCheckpoint,
    endsRun: !(error instanceof CallbackFailure),
  };
}

function onlyIdIn(events: readonly Event[]): string | undefined {
  return events.length === 1 ? events[0]?.id : undefined;
}

function causeOf(error: unknown): unknown {
  return error instanceof CallbackFailure ? error.cause : error;
}

/** A handler can throw a value that cannot be converted to text. */
function textOf(error: unknown, convert = messageOf): string {
  try {
    return String(convert(error));
  } catch {
    return '';
  }
}

function isOutage(error: unknown): boolean {
  return error instanceof FlotillaError && (error.retryable || error.uncertain);
}

function newInstanceId(): string {
  const host = hostname().replace(/[^\w.-]/g, '_');
  return `${host.slice(0, 30)}-${process.pid}-${randomBytes(4).toString('hex')}`;
}
