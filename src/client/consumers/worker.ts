import { FlotillaError, LIMITS, toFlotillaError } from '../../base/index.ts';
import { excerpt, type NamespaceFilter } from '../../event/index.ts';
import type { JobClock } from '../../grpc-transport/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { RetryState } from '../connection/retry-state.ts';
import { onAbort, pause } from '../connection/signals.ts';
import type { EventForm } from '../produce/event-form.ts';
import { traceDelivery } from '../tracing/process-span.ts';
import { registeredTelemetry } from '../tracing/telemetry.ts';
import { ConsumerSession, connectionLost, type Failures } from './consumer-session.ts';
import { type DeclineCause, DeclineWarning } from './decline-warning.ts';
import { Delivery } from './delivery.ts';
import { describe, failureOf } from './error-text.ts';
import type { FollowedDefinitions } from './followed-definitions.ts';
import type { Job } from './job.ts';
import { JobQueue } from './job-queue.ts';
import { WorkerLeases } from './worker-leases.ts';

/**
 * `interrupted`: a failover, a reset or a closed client is the cause. `timeout`: the handler outlasted `maxRunMs`.
 * `blocked`: a blocked event loop kept the lease from being renewed. `no-space`: a disk is nearly full. Otherwise the
 * handler threw, and this is the state of the delivery's settlement.
 */
export type FailureKind = 'interrupted' | 'timeout' | 'blocked' | 'no-space' | Job['answer'];

export type Handler<Out, In> = (delivery: Delivery<Out, In>) => unknown;

/** What a handler needs to apply `maxRunMs` and a stop itself. */
export interface WorkerControl {
  readonly clock: JobClock;
  readonly stopping: AbortSignal;
  maxRunMs(): number;
}

export interface WorkerOptions<Out, In> {
  /** The jobs of a handler that is `untimed` keep their leases for as long as it runs. */
  readonly handler: Handler<Out, In> | { readonly untimed: (control: WorkerControl) => Handler<Out, In> };
  readonly onFailure: (error: unknown, delivery: Delivery<Out, In>, kind: FailureKind) => void;
  readonly concurrency: number;
  readonly prefetch: number | 'adaptive';
  readonly consumerName: string | undefined;
  readonly stopTimeoutMs: number | undefined;
  readonly maxRunMs: number | undefined;
  readonly signal: AbortSignal | undefined;
}

interface WorkerGroup<Out, In> {
  readonly context: ClientContext;
  readonly name: string;
  readonly form: EventForm<Out, In>;
  /** The worker's own namespaces, if the stored filter can grow beyond them. */
  readonly namespaces: NamespaceFilter | undefined;
  readonly kinds: FollowedDefinitions | undefined;
}

/**
 * Acknowledgements sent in one request. They share a promise, because creating a promise costs more than the rest of a
 * delivery.
 */
interface Acknowledgements<Out, In> {
  readonly result: Promise<Failures>;
  readonly jobs: Job[];
  readonly deliveries: Delivery<Out, In>[];
}

const STOP_POLL_MS = 50;

/** The lifecycle of a consumer, for both `run()` and the loop: it follows the leader, runs handlers, and stops. */
export class Worker<Out, In> {
  private readonly group: WorkerGroup<Out, In>;
  private readonly options: WorkerOptions<Out, In>;
  private readonly handler: Handler<Out, In>;
  private readonly jobs: JobQueue;
  private readonly leases: WorkerLeases;
  private readonly stopping = new AbortController();
  /** Aborted when a stopping worker's handlers have finished or the stop timeout has expired. */
  private readonly drained = new AbortController();
  /** Aborted when the worker needs no further session. Running jobs need one until they have drained. */
  private readonly leaving = new AbortController();
  /** Aborted when the handlers that the stop has aborted need no more time. */
  private readonly returned = new AbortController();
  /** When the worker was stopped by anything but its signal, which limits the wait for running jobs too. */
  private closedMs = Number.POSITIVE_INFINITY;
  private readonly declineWarning: DeclineWarning;
  private session: ConsumerSession | undefined;
  /** The last session that a leader confirmed. */
  private joined: ConsumerSession | undefined;
  private acknowledging: Acknowledgements<Out, In> | undefined;
  private failure: { readonly error: unknown } | undefined;

  constructor(group: WorkerGroup<Out, In>, options: WorkerOptions<Out, In>) {
    const { handler, concurrency, prefetch, maxRunMs } = options;
    const clock = group.context.clock.jobs;
    const isTimed = typeof handler === 'function';
    this.group = group;
    this.options = options;
    this.declineWarning = new DeclineWarning(group.context, group.name, this.stopping.signal);
    const onAnswered = (): void => {
      this.jobs.requestJobs();
      this.checkDrained();
    };
    const onLost = (job: Job): void => this.reportTimeout(job);
    this.leases = new WorkerLeases({ maxRunMs, isTimed, clock, onAnswered, onLost });
    const control = { clock, stopping: this.stopping.signal, maxRunMs: () => this.leases.limitMsIn(this.joined) };
    this.handler = isTimed ? handler : handler.untimed(control);
    this.jobs = new JobQueue({ concurrency, prefetch, leases: this.leases, onLost, start: (job) => this.start(job) });
  }

  /** Resolves after the signal is aborted or the client is closed. Rejects if the worker cannot continue. */
  run(): Promise<void> {
    const working = this.work();
    const { workers, cluster } = this.group.context;
    const ended = working.catch(() => undefined);
    workers?.add({ stop: () => this.close(), ended, hasStopTimeout: this.options.stopTimeoutMs !== undefined });
    const { longWorkers } = cluster.security;
    const returnJobs = (): Promise<void> => {
      this.drained.abort();
      this.returned.abort();
      return ended;
    };
    longWorkers?.add(returnJobs);
    void ended.then(() => longWorkers?.delete(returnJobs));
    return working;
  }

  private async work(): Promise<void> {
    const release = onAbort([this.options.signal], () => this.stop());
    const following = this.follow().catch((error: unknown) => {
      if (!this.stopping.signal.aborted) this.close({ error });
      this.jobs.lose(connectionLost(toFlotillaError(error)));
    });
    await new Promise<void>((resolve) => onAbort([this.stopping.signal], resolve));
    release();
    await this.drain();
    this.leaving.abort();
    this.jobs.abandon();
    const ends = [this.returned.signal, this.group.context.closing];
    await Promise.all([this.session?.leave(), this.jobs.hasHandlers && pause(LIMITS.abortedHandlerMs, ends)]);
    await following;
    if (this.failure !== undefined) throw this.failure.error;
  }

  private close(failure?: { readonly error: unknown }): void {
    this.failure ??= failure;
    this.closedMs = Math.min(this.closedMs, performance.now());
    this.stop();
  }

  private stop(): void {
    this.stopping.abort();
    this.session?.cancelCredit();
    this.jobs.stop();
  }

  private async drain(): Promise<void> {
    if (this.jobs.isIdle) return;
    const { stopTimeoutMs } = this.options;
    const { signal } = this.drained;
    if (stopTimeoutMs !== undefined) await pause(stopTimeoutMs, [signal]);
    else {
      const ackTimeoutMs = this.joined?.ackTimeoutMs ?? 0;
      const limitMs = performance.now() + ackTimeoutMs;
      const endMs = (): number => Math.min(this.closedMs + ackTimeoutMs, this.jobs.stopEndMs(limitMs));
      while (!signal.aborted && performance.now() < endMs()) await pause(STOP_POLL_MS, [signal]);
    }
    this.drained.abort();
  }

  /** Joins the consumer group at the leader, and rejoins after each failure until the worker stops. */
  private async follow(): Promise<void> {
    const { context, name: group } = this.group;
    const { signal } = this.leaving;
    const { consumerName = '' } = this.options;
    const retry = new RetryState(context, { isRead: true, needsLeader: true, signal });
    let incarnation = '';
    while (!signal.aborted) {
      const session = new ConsumerSession(context, retry.address);
      this.session = session;
      const join = { group, leaderOnly: context.followLeader && !retry.isRelayed, incarnation, consumerName };
      const failure = await session.follow(join, retry.attemptTimeoutMs(), {
        ordered: (settings) => this.jobs.ordered(settings),
        claim: () => this.leases.claim(),
        joined: (joined, worker) => {
          incarnation = joined;
          retry.recordResponse();
          retry.progress();
          this.joined = session;
          this.leases.joined(session, worker);
          if (this.stopping.signal.aborted) session.cancelCredit();
          this.jobs.joined(session);
        },
        delivered: (deliveries) => this.jobs.add(deliveries, session),
        expired: (ids, reason) => this.jobs.lose(reason, new Set(ids)),
        erased: (ids) => this.jobs.erase(new Set(ids)),
        closed: (reason) => this.jobs.closed(reason),
      });
      if (signal.aborted) break;
      await retry.failed(failure, { isEndless: true });
    }
  }

  /** Returns true if the handler is asynchronous. */
  private start(job: Job): boolean {
    if (this.declineIfUnknown(job)) return false;
    this.group.kinds?.checkTags(this.group.name, job.delivered.event);
    const delivery = new Delivery(job, job.delivered, this.group.form);
    try {
      const result = this.watched(job, delivery);
      if (typeof result === 'object' && result !== null && 'then' in result) {
        job.delivery = delivery;
        void this.finish(job, delivery, result);
        return true;
      }
      this.succeed(job, delivery);
    } catch (error) {
      this.fail(job, delivery, error);
    }
    return false;
  }

  private declineIfUnknown(job: Job): boolean {
    const { form, namespaces } = this.group;
    const { event } = job.delivered;
    if (namespaces?.matches(event.namespace) === false)
      return this.decline(job, 'unselected', `the worker does not select or define ${excerpt(event.namespace)}`);
    if (form.knows?.(event) !== false || form.skips?.(event)) return false;
    let reason = `the worker does not select ${excerpt(event.namespace)}`;
    try {
      form.decode(event);
    } catch (error) {
      reason = describe(error);
    }
    return this.decline(job, 'unreadable', reason);
  }

  private decline(job: Job, cause: DeclineCause, reason: string): boolean {
    const confirmed = job.decline(reason);
    void confirmed?.then(() => this.declineWarning.declined(cause, reason));
    return confirmed !== undefined;
  }

  private watched(job: Job, delivery: Delivery<Out, In>): unknown {
    const { handlers } = this.group.context.cluster.security;
    if (handlers === undefined) return this.handle(job, delivery);
    const name = `job ${job.delivered.event.id} of consumer group "${this.group.name}"`;
    return handlers.run({ name, signal: job.signal, delivery }, () => this.handle(job, delivery));
  }

  private handle(job: Job, delivery: Delivery<Out, In>): unknown {
    if (this.group.form.skips?.(job.delivered.event)) return undefined;
    const { handler } = this;
    const telemetry = registeredTelemetry();
    if (telemetry === undefined) return handler(delivery);
    const consumer = { stream: this.group.context.stream, group: this.group.name };
    return traceDelivery(telemetry, consumer, job.delivered, () => handler(delivery));
  }

  private async finish(job: Job, delivery: Delivery<Out, In>, result: unknown): Promise<void> {
    try {
      await result;
      if (!this.drained.signal.aborted) this.succeed(job, delivery);
    } catch (error) {
      if (!this.drained.signal.aborted) this.fail(job, delivery, error);
    }
    this.jobs.finished(job);
    this.checkDrained();
  }

  private checkDrained(): void {
    if (!this.stopping.signal.aborted) return;
    if (this.jobs.isIdle) this.drained.abort();
    if (this.drained.signal.aborted && !this.jobs.hasHandlers) this.returned.abort();
  }

  private succeed(job: Job, delivery: Delivery<Out, In>): void {
    if (delivery.isSettled) return;
    if (job.lost !== undefined) {
      this.fail(job, delivery, job.lost);
      return;
    }
    delivery.isSettled = true;
    this.awaitConfirmation(job, delivery, job.acknowledgeBatched());
  }

  private awaitConfirmation(job: Job, delivery: Delivery<Out, In>, result: Promise<Failures>): void {
    if (this.acknowledging?.result === result) {
      this.acknowledging.jobs.push(job);
      this.acknowledging.deliveries.push(delivery);
      return;
    }
    const together = { result, jobs: [job], deliveries: [delivery] };
    this.acknowledging = together;
    void result.then((failures) => this.confirm(together, failures));
  }

  private confirm(together: Acknowledgements<Out, In>, failures: Failures): void {
    if (this.acknowledging === together) this.acknowledging = undefined;
    if (failures.size === 0) return;
    for (const [at, job] of together.jobs.entries()) {
      const failure = failures.get(job.delivered.id);
      const delivery = together.deliveries[at];
      if (failure === undefined || delivery === undefined) continue;
      const again = job.acknowledgeAgain(failure);
      if (again !== undefined) {
        this.awaitConfirmation(job, delivery, again);
        continue;
      }
      job.rejected(failure);
      delivery.isSettled = failure.uncertain;
      this.fail(job, delivery, failure);
    }
  }

  /** Does not wait for the handler, which may never return. */
  private reportTimeout(job: Job): void {
    if (job.overdue === undefined || job.answer !== 'none' || job.delivery === undefined) return;
    this.fail(job, job.delivery as Delivery<Out, In>, job.lost);
    job.isReported = true;
  }

  private fail(job: Job, delivery: Delivery<Out, In>, error: unknown): void {
    if (job.isReported) return;
    if (job.erased !== undefined || job.lost?.reason === 'JOB_CANCELLED') {
      job.reportStart();
      job.release();
      return;
    }
    const isUnknown =
      error instanceof FlotillaError && (error.reason === 'UNKNOWN_DEFINITION' || error.code === 'MIGRATION_NEEDED');
    if (isUnknown) job.reportStart();
    if (isUnknown && this.decline(job, 'unreadable', describe(error))) {
      delivery.isSettled = true;
      return;
    }
    const kind = this.kindOf(job, error);
    try {
      this.options.onFailure(error, delivery, kind);
    } catch (thrown) {
      this.close({ error: thrown });
    }
    if (!job.isOpen) return;
    delivery.isSettled = true;
    if (kind === 'interrupted') {
      job.reportStart();
      job.release();
    } else {
      // If this fails, the event is redelivered anyway.
      job.refuse(failureOf(error)).catch(() => undefined);
    }
  }

  private kindOf(job: Job, error: unknown): FailureKind {
    // Libraries report an aborted signal with errors of any type. A bug shows again when the event is redelivered.
    if (job.lost !== undefined) return job.overdue ?? 'interrupted';
    if (job.hasLostLeader) return 'interrupted';
    if (job.lacksSpace && job.isOpen) return 'no-space';
    return this.group.context.closing.aborted && isCancellation(error) ? 'interrupted' : job.answer;
  }
}

function isCancellation(error: unknown, causesLeft = 3): boolean {
  if (error instanceof FlotillaError && error.code === 'CANCELLED') return true;
  return error instanceof Error && causesLeft > 0 && isCancellation(error.cause, causesLeft - 1);
}
