import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import { FlotillaError, LIMITS, messageOf, oneLine } from '../../base/index.js';
import type { proto } from '../../wire/index.js';
import { callWithRetry } from '../connection/call-with-retry.js';
import { CallbackFailure } from '../connection/resumable-read.js';
import { type ClientContext, clientClosed } from '../connection/retry-state.js';
import { abortable, onAbort, pause } from '../connection/signals.js';
import { traceBatch } from '../tracing/process-span.js';
import type { EventForm } from '../typed/event-form.js';
import { type Checkpoints, callApplication, FlotillaCheckpoints, StoreCheckpoints } from './checkpoints.js';
import { type Batch, Feed } from './feed.js';
import { Lease, pollMsOf, Superseded } from './lease.js';
import { counterOf, PROJECTION, statusOf } from './projection-info.js';
import type { ProjectionHandler, ProjectionRunOptions } from './projection-options.js';

export interface Definition<Out> {
  readonly context: ClientContext;
  readonly name: string;
  /** Undefined to accept the stored filter. */
  readonly filter: proto.Filter | undefined;
  readonly form: Pick<EventForm<Out, never>, 'decode'>;
}

/** The running instances of each client, and the controllers that stop them. */
const RUNNING = new WeakMap<ClientContext, Map<AbortController, Promise<void>>>();

/** Stops a client's projections while it can still commit their checkpoints. Returns undefined if none is running. */
export function stopProjections(context: ClientContext): Promise<unknown> | undefined {
  const running = RUNNING.get(context);
  if (running === undefined || running.size === 0) return undefined;
  for (const stop of running.keys()) stop.abort();
  return Promise.allSettled(running.values());
}

/** One run of a projection, which alternates between standby and active. */
export class Instance<Out, Transaction> {
  private readonly definition: Definition<Out>;
  private readonly handler: ProjectionHandler<Out, Transaction>;
  private readonly options: ProjectionRunOptions<Transaction>;
  private readonly leaseMs: number;
  private readonly id = newInstanceId();
  private readonly stop = new AbortController();
  /** Aborted when stopping takes too long. */
  private readonly abandon = new AbortController();
  private hasJoined = false;
  private retryMs: number = LIMITS.projectionRetryMs;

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
    const { context } = this.definition;
    const { signal } = this.options;
    let timer: NodeJS.Timeout | undefined;
    onAbort([stop.signal], () => {
      timer = setTimeout(() => abandon.abort(), LIMITS.projectionStopMs);
    });
    const unlink = onAbort([signal, context.closing], () => stop.abort());
    const done = abortable(this.loop(), abandon.signal, 'CANCELLED');
    const running = RUNNING.get(context) ?? new Map();
    RUNNING.set(context, running.set(stop, done));
    try {
      await done;
    } catch (error) {
      if (!abandon.signal.aborted) throw error;
    } finally {
      running.delete(stop);
      unlink();
      clearTimeout(timer);
    }
    if (signal?.aborted !== true) throw clientClosed();
  }

  private async loop(): Promise<void> {
    const { signal } = this.stop;
    while (!signal.aborted) {
      try {
        const lease = await this.acquire();
        await (lease === undefined ? pause(pollMsOf(this.leaseMs), [signal]) : this.lead(lease));
      } catch (error) {
        if (error instanceof Superseded || (signal.aborted && !(error instanceof CallbackFailure))) continue;
        await this.report(error);
        await pause(this.retryMs, [signal]);
        this.retryMs = Math.min(2 * this.retryMs, LIMITS.projectionRetryMsMax);
      }
    }
  }

  /** Throws if a retry cannot help. */
  private async report(error: unknown): Promise<void> {
    const { name } = this.definition;
    const { onError } = this.options;
    if (error instanceof FlotillaError && error.code === 'POSITION_REMOVED') {
      const message = `retention overtook projection "${name}"; rebuild it, or seek past the gap: ${error.message}`;
      throw new FlotillaError(error.code, message, { cause: error });
    }
    const isOutage = this.hasJoined && error instanceof FlotillaError && (error.retryable || error.uncertain);
    if (!isOutage && !(error instanceof CallbackFailure)) throw error;
    const cause = error instanceof CallbackFailure ? error.cause : error;
    if (onError !== undefined) await onError(cause);
    else
      process.emitWarning(
        `projection "${name}" failed and will retry: ${oneLine(messageOf(cause))}`,
        'FlotillaWarning',
      );
  }

  /** Tries to acquire the lease. Stopping does not cancel the call, because that could leak a lease. */
  private async acquire(): Promise<Lease | undefined> {
    const { id: instance, leaseMs, hasJoined } = this;
    const { context, name, filter } = this.definition;
    const request = { stream: context.stream, name, filter, create: !hasJoined, instance, leaseMs };
    // Repeating the call only starts another epoch, so it is retried like a read.
    const asking = { isRead: true, skipsVersionCheck: hasJoined, signal: this.abandon.signal };
    const status = statusOf(await callWithRetry(context, PROJECTION, 'acquireProjection', request, asking));
    this.hasJoined = true;
    return status.instance === instance ? new Lease(context, status, leaseMs) : undefined;
  }

  private async lead(lease: Lease): Promise<void> {
    const { onActive } = this.options;
    const unlink = onAbort([this.abandon.signal], () => lease.close());
    try {
      await callApplication(() => onActive?.(true));
      if (!this.stop.signal.aborted) await this.follow(lease);
    } catch (error) {
      // A handler that was aborted by its signal throws an error that hides the cause, so throw the cause instead.
      lease.signal.throwIfAborted();
      throw error;
    } finally {
      await callApplication(() => onActive?.(false)).finally(() => lease.release().then(unlink));
    }
  }

  private async follow(lease: Lease): Promise<void> {
    const { context, form, name } = this.definition;
    const { checkpoint: store, reset, onProgress, batchSize = LIMITS.projectionBatchEvents } = this.options;
    const { signal } = lease;
    // Without a store, the transaction type is undefined.
    const checkpoints = (
      store ? new StoreCheckpoints(lease, store) : new FlotillaCheckpoints(lease)
    ) as Checkpoints<Transaction>;
    const start = await checkpoints.begin(reset && ((transaction) => reset({ transaction, signal })));
    const feed = new Feed(context, lease.status, start, batchSize);
    const unlink = onAbort([signal, this.stop.signal], () => feed.close());
    try {
      for (let batch = await feed.next(); batch !== undefined; batch = await feed.next()) {
        const { events, position, failure } = decoded(batch, form);
        const sources = failure === undefined ? batch.events : batch.events.slice(0, events.length);
        const handle = (transaction: Transaction): unknown =>
          traceBatch(context.stream, name, sources, () => this.handler([...events], { transaction, signal }));
        await checkpoints.advance(position, events.length > 0 ? handle : undefined);
        this.retryMs = LIMITS.projectionRetryMs;
        if (failure !== undefined) throw failure;
        const counter = counterOf(position);
        await callApplication(() => onProgress?.({ position: counter, end: Math.max(counter, lease.endCounter) }));
      }
      signal.throwIfAborted();
    } finally {
      unlink();
      feed.close();
    }
  }
}

/** Ends the batch before an event that cannot be decoded, so that a seek past that event skips no others. */
function decoded<Out>(
  batch: Batch,
  form: Definition<Out>['form'],
): { events: Out[]; position: string; failure?: unknown } {
  const events: Out[] = [];
  try {
    for (const event of batch.events) events.push(form.decode(event));
    return { events, position: batch.position };
  } catch (failure) {
    const last = batch.events[events.length - 1];
    if (last === undefined) throw failure;
    return { events, position: last.id, failure };
  }
}

function newInstanceId(): string {
  const host = hostname().replace(/[^\w.-]/g, '_');
  return `${host.slice(0, 30)}-${process.pid}-${randomBytes(4).toString('hex')}`;
}
