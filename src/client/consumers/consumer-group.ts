import type { JobState } from '../../base/index.ts';
import { invalidArgument, LIMITS } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { compileNamespaces, patternsOf } from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { clientClosed } from '../connection/retry-state.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';
import { checkText } from '../options/arguments.ts';
import { warnIfRejected } from '../options/callbacks.ts';
import { optionsCheck, withoutApplied } from '../options/option-check.ts';
import type { EventForm } from '../produce/event-form.ts';
import type { EventInput } from '../produce/event-input.ts';
import type { Receipt } from '../produce/receipt.ts';
import type { Event } from '../read/event.ts';
import { selectsEvents } from '../read/filter-options.ts';
import type { Delivery } from './delivery.ts';
import { deliveryLoop, type LoopOptions } from './delivery-loop.ts';
import { warnOfFirstFailure, warnOfFirstTimeout } from './failure-warnings.ts';
import type { FollowedDefinitions } from './followed-definitions.ts';
import { createGroup, createOrAwaitGroup, type GroupTarget } from './group-creation.ts';
import { type GroupInfo, infoOf } from './group-info.ts';
import {
  cancelJob,
  changeJobs,
  type GroupJob,
  getJob,
  type JobInfo,
  type JobSelection,
  type JobsOptions,
  listJobs,
} from './group-jobs.ts';
import {
  checkGroupChanges,
  checkGroupOptions,
  GROUP_OPTION_KEYS,
  type GroupChanges,
  type GroupOptions,
  type GroupStart,
  settingsOf,
  startOf,
} from './group-options.ts';
import { type EnqueueOptions, JobProducer, type JobTarget } from './job-producer.ts';
import { type JobWaitOptions, waitForJob } from './job-waits.ts';
import { durationOf } from './numbers.ts';
import { type ParkedEvent, type ParkedOptions, parkedEvents, type UnparkOptions, unpark } from './parked-events.ts';
import type { OrderKey } from './queue-options.ts';
import { type ReleaseOptions, releaseTermsOf } from './release-options.ts';
import { type Handler, Worker, type WorkerControl, type WorkerOptions } from './worker.ts';

const GROUP = proto.GroupServiceDefinition;

export interface RunOptions<Out = Event, In = EventInput> {
  /** The maximum number of concurrent handler calls, up to 1,000. Default: 16. */
  readonly concurrency?: number | undefined;
  /** Stops the worker: it starts no more handlers and waits for the running ones. */
  readonly signal?: AbortSignal | undefined;
  /**
   * How long running handlers may continue after a stop. Their signals are then aborted, and their events are returned
   * without using up an attempt. By default, a stop by `signal` lets them run until their `maxRunMs`, and `close()`
   * waits at most 2 s.
   */
  readonly stopTimeoutMs?: number | undefined;
  /**
   * How long a handler may run, or each step of a task. The worker renews the job's lease meanwhile, and keeps it
   * through reconnects and changes of leader. Default: 15 minutes, or `ackTimeoutMs` if that is longer. Without this
   * option, a lease outlasts its leader only once the handler has run for 3 s.
   *
   * @example
   * await client.group('ocr', { subtree: '/documents' }).run(recognize, { maxRunMs: 20 * 60_000 });
   */
  readonly maxRunMs?: number | undefined;
  /** Identifies this consumer to operators, such as a host name. Up to 100 characters. */
  readonly consumerName?: string | undefined;
  /**
   * Called when the handler throws or times out, or its acknowledgement fails; an unsettled event is redelivered. By
   * default, the first error and first timeout print a warning, and interruptions such as a leader change do not.
   */
  readonly onFailure?: ((error: unknown, delivery: Delivery<Out, In>) => void) | undefined;
}

const checkRunOptions = optionsCheck<RunOptions>({
  concurrency: 'any',
  stopTimeoutMs: 'any',
  maxRunMs: 'any',
  consumerName: 'string',
  onFailure: 'function',
  signal: 'signal',
});

const checkLoopOptions = optionsCheck<LoopOptions>({
  prefetch: 'any',
  stopTimeoutMs: 'any',
  maxRunMs: 'any',
  consumerName: 'string',
  signal: 'signal',
});

const CONCURRENCY = 16;

/** A consumer group shares events among consumers in any number of processes, with at-least-once delivery. */
export class ConsumerGroup<Out = Event, In = EventInput, Result = [Out] extends [Event] ? Event : unknown, Job = In> {
  readonly name: string;
  private readonly context: ClientContext;
  private readonly options: GroupOptions;
  private readonly form: EventForm<Out, In>;
  private readonly target: GroupTarget;
  private readonly jobProducer: JobProducer<In>;

  /** @internal Created by FlotillaClient. */
  constructor(
    { context, producer }: Pick<JobTarget<In>, 'context' | 'producer'>,
    name: string,
    options: GroupOptions,
    form: EventForm<Out, In>,
    entityKeys?: readonly OrderKey[],
    kinds?: FollowedDefinitions,
  ) {
    checkText(name, 'name');
    checkGroupOptions(options, 'options', context.stream);
    this.context = context;
    this.name = name;
    this.options = options;
    this.form = form;
    this.target = { context, name, options, entityKeys, kinds };
    const create = (): Promise<GroupInfo> => createGroup(this.target, { provisional: true });
    this.jobProducer = new JobProducer({
      context,
      producer,
      name,
      form,
      create: selectsEvents(options) ? create : undefined,
    });
  }

  /**
   * Appends one job, or several atomically, like {@link FlotillaClient.append}. It needs only the `append` permission.
   * If the consumer group does not select every event, it appends nothing and rejects with INVALID_ARGUMENT.
   *
   * If this handle has a filter, a missing consumer group is created first, and its first worker may store the settings
   * that this handle omits. Without a filter, or without the permission to create it, the call rejects with NOT_FOUND.
   * The settings of an existing consumer group are not compared.
   *
   * To order two jobs, await the first call or pass both in one array. An empty array does nothing.
   *
   * @example
   * const { id, isDuplicate } = await ocr.enqueue({ namespace: '/documents/7' }, { unique: true });
   */
  enqueue(events: Job | readonly Job[], options: EnqueueOptions = {}): Promise<Receipt> {
    return this.jobProducer.enqueue(events as In | readonly In[], options);
  }

  /**
   * Creates the consumer group if it does not exist, for all events unless this handle has a filter. Rejects with
   * ALREADY_EXISTS if its settings differ, unless `growFilter` or `applySettings` resolves the difference.
   */
  async create(options: CallOptions = {}): Promise<GroupInfo> {
    return await createGroup(this.target, { signal: signalOf(options) });
  }

  /** Returns the consumer group's settings and progress. */
  async info(options: CallOptions = {}): Promise<GroupInfo> {
    const request = { stream: this.context.stream, name: this.name };
    const callOptions = { signal: signalOf(options) };
    return infoOf(await callWithRetry(this.context, GROUP, 'getGroup', request, callOptions));
  }

  /**
   * Changes the given settings. Any filter option replaces the whole filter, so repeat the terms that should stay.
   * If the stored filter has namespace patterns, the new one needs one too, such as the glob for all namespaces.
   * Running handlers keep their events. If the order changes, those events block later events with the same key under
   * the new order.
   */
  async set(changes: GroupChanges, options: ReleaseOptions = {}): Promise<GroupInfo> {
    checkGroupChanges(changes, 'changes', this.context.stream);
    const settings = settingsOf(this.plainTerms(changes), this.target.entityKeys);
    return infoOf(await this.store(settings, options));
  }

  /**
   * Stores the filter that this object was created with, and keeps the position. Use it to narrow a filter that has
   * grown, once no instance needs the additional events.
   */
  async setFilter(options: ReleaseOptions = {}): Promise<GroupInfo> {
    const { filter } = settingsOf(this.options, this.target.entityKeys);
    if (filter === undefined) throw invalidArgument('filter: pass one to client.group() first');
    return infoOf(await this.store({ ...settingsOf({}), filter }, options));
  }

  private plainTerms<Options>(options: Options): Options {
    return this.form.plainTerms?.(options) ?? options;
  }

  private async store(settings: proto.GroupSettings, options: ReleaseOptions): Promise<proto.SetGroupResponse> {
    const { signal, dropUnfinished } = releaseTermsOf(options);
    const request = { stream: this.context.stream, name: this.name, settings, dropUnfinished };
    return await callWithRetry(this.context, GROUP, 'setGroup', request, { signal });
  }

  /**
   * Moves the consumer group to another position, from which its consumers continue. After an `uncertain` error, check
   * {@link info} before you call it again: a second reset can repeat or skip more events.
   *
   * @example
   * await client.group('billing').reset('beginning');
   */
  async reset(start: GroupStart, options: ReleaseOptions = {}): Promise<GroupInfo> {
    if (start === undefined) throw invalidArgument('start: is missing; use beginning, end, { after } or { since }');
    const { stream, incarnation } = this.context;
    const { signal, dropUnfinished } = releaseTermsOf(options);
    const request = { stream, name: this.name, start: startOf(start, incarnation.first), dropUnfinished };
    return infoOf(await callWithRetry(this.context, GROUP, 'resetGroup', request, { signal }));
  }

  /**
   * Stops deliveries to all consumers until {@link resume}. Consumers stay connected and finish the events that they
   * have already received, including prefetched ones.
   *
   * @example
   * await client.group('billing').pause();
   */
  async pause(options: CallOptions = {}): Promise<GroupInfo> {
    return await this.changePause('pauseGroup', options);
  }

  /** Resumes deliveries after {@link pause}. */
  async resume(options: CallOptions = {}): Promise<GroupInfo> {
    return await this.changePause('resumeGroup', options);
  }

  private async changePause(method: 'pauseGroup' | 'resumeGroup', options: CallOptions): Promise<GroupInfo> {
    const request = { stream: this.context.stream, name: this.name };
    const callOptions = { signal: signalOf(options) };
    return infoOf(await callWithRetry(this.context, GROUP, method, request, callOptions));
  }

  /** Deletes the consumer group. Its consumers fail with NOT_FOUND. */
  async delete(options: ReleaseOptions = {}): Promise<void> {
    const { signal, dropUnfinished } = releaseTermsOf(options);
    const request = { stream: this.context.stream, name: this.name, dropUnfinished };
    await callWithRetry(this.context, GROUP, 'deleteGroup', request, { signal });
  }

  /**
   * Lists the events that are running or waiting, with their reason, key, attempt and last error. Failures come first.
   *
   * @example
   * for (const job of await client.group('billing').jobs()) console.log(job.id, job.state, job.lastError);
   */
  async jobs(options: JobsOptions = {}): Promise<GroupJob[]> {
    return await listJobs(this.context, this.name, options);
  }

  /**
   * Returns the state of any job by the id of its event. Rejects with NOT_FOUND if the consumer group does not select
   * the event, or if retention has deleted it.
   *
   * @example
   * const { state, attempt, failures } = await client.group('ocr').job(id);
   */
  async job(id: string, options: CallOptions = {}): Promise<JobInfo> {
    return await getJob(this.context, this.name, id, options);
  }

  /**
   * Waits until a job has finished, and returns the events of its response that the caller may read. There are none
   * after a plain acknowledgement. The job may have ended before the call, and the wait survives a change of leader.
   *
   * Rejects with JOB_PARKED or JOB_CANCELLED. Rejects with NOT_FOUND if the job was erased or deleted unfinished, or
   * its consumer group was deleted, and with POSITION_REMOVED if retention has left no trace of the outcome.
   *
   * A handler should not wait for a job of its own consumer group, because waiting handlers can take every slot.
   *
   * @example
   * const [result] = await client.group('ocr').waitFor(id, { timeoutMs: 60_000 });
   */
  async waitFor(id: string, options: JobWaitOptions = {}): Promise<Result[]> {
    const events = await waitForJob(this.context, this.name, id, options);
    // A response can have any definition, whereas `Out` has only those that the consumer group selects.
    return events.flatMap((event) => (this.form.skips?.(event) ? [] : [this.form.decode(event) as unknown as Result]));
  }

  /**
   * Cancels a job in this consumer group, and returns the resulting state: `cancelled`, or `finished` if it is too
   * late. A cancelled job is not delivered again, even if it is still scheduled. Its handler's signal is aborted, and
   * its response cannot be stored. A parked job is dropped. Rejects like {@link job}.
   *
   * The call is safe to repeat, and a reset to an earlier position undoes it. It also works with a webhook's name.
   *
   * @example
   * if ((await client.group('ocr').cancel(id)) === 'cancelled') console.log('no result will be stored');
   */
  async cancel(id: string, options: CallOptions = {}): Promise<JobState> {
    return await cancelJob(this.context, this.name, id, options, this.form.defaults);
  }

  /** Retries failed and declined events at once, which uses an attempt, and returns their number. Default: all. */
  async retryNow(selection: JobSelection = {}): Promise<number> {
    return await changeJobs(this.context, this.name, 'retryJobs', selection);
  }

  /** Parks retrying or declined events, so that later events of their keys can run. Returns their number. */
  async parkNow(selection: JobSelection & { readonly ids: readonly string[] }): Promise<number> {
    return await changeJobs(this.context, this.name, 'parkJobs', selection);
  }

  /** Lists parked events, earliest parked first. */
  parked(selection: ParkedOptions = {}): AsyncGenerator<ParkedEvent, void, undefined> {
    return parkedEvents(this.context, this.name, this.plainTerms(selection));
  }

  /**
   * Redelivers parked events with a fresh attempt count and returns their number. After an `uncertain` error, another
   * call replays only events that are parked then. With a `limit`, it can replay that many more.
   */
  async replayParked(selection: UnparkOptions = {}): Promise<number> {
    return await unpark(this.context, this.name, 'replayParked', this.plainTerms(selection));
  }

  /**
   * Permanently drops parked events and returns their number. After an `uncertain` error, check {@link parked} before
   * you repeat a call with a `limit`, which can drop that many more.
   */
  async dropParked(selection: UnparkOptions = {}): Promise<number> {
    return await unpark(this.context, this.name, 'dropParked', this.plainTerms(selection));
  }

  /**
   * Delivers the events that the consumer group passed before its filter matched them, and returns their number. No
   * settled event is repeated, so they can arrive after later events of their key.
   *
   * @example
   * if ((await group.info()).missed > 0) await group.replayMissed();
   */
  async replayMissed(options: CallOptions = {}): Promise<number> {
    return await this.resolveMissed('replayMissed', options);
  }

  /** Discards the missed events without delivering them, and returns their number. */
  async dropMissed(options: CallOptions = {}): Promise<number> {
    return await this.resolveMissed('dropMissed', options);
  }

  private async resolveMissed(method: 'replayMissed' | 'dropMissed', options: CallOptions): Promise<number> {
    const request = { stream: this.context.stream, name: this.name };
    const signal = signalOf(options);
    return (await callWithRetry(this.context, GROUP, method, request, { signal })).count;
  }

  /**
   * Joins the consumer group and calls `handler` for each event. The event is acknowledged when the handler completes.
   * If it throws, the event is redelivered to any consumer after a backoff. A handler can also settle the delivery
   * itself.
   *
   * If handlers are fast, the worker prefetches as many events as they finish in one round trip to the leader, and
   * returns them if the handlers slow down. It prefetches nothing under a rate limit or a tenant's limit.
   *
   * If this handle has a filter, a missing consumer group is created. Otherwise the worker warns and waits for it.
   *
   * Continues through leader changes, and resolves once `signal` is aborted and the worker has stopped. Rejects if
   * the group or stream is deleted (even if recreated), the group's settings differ, the client is closed or
   * `onFailure` throws. At the end of a stop, aborted handlers get 2 s to return, and the leader 5 s to confirm the
   * last answers. Until a handler that ignores its signal returns, this worker starts no job with the same key.
   *
   * @example
   * await client.group('billing', { glob: '/orders/*' }).run(({ event }) => charge(event.value()));
   */
  async run(handler: (delivery: Delivery<Out, In>) => unknown, options: RunOptions<Out, In> = {}): Promise<void> {
    if (typeof handler !== 'function') throw invalidArgument('handler: must be a function');
    await this.runWorker(handler, options);
  }

  /** @internal Like {@link run}, for a handler that applies `maxRunMs` to the parts of a job. */
  async runUntimed(untimed: (control: WorkerControl) => Handler<Out, In>, options: RunOptions<Out, In>): Promise<void> {
    await this.runWorker({ untimed }, options);
  }

  private async runWorker(handler: WorkerOptions<Out, In>['handler'], options: RunOptions<Out, In>): Promise<void> {
    checkRunOptions(withoutApplied(options, this.options, GROUP_OPTION_KEYS));
    const { signal, stopTimeoutMs, maxRunMs, onFailure: given } = options;
    const { concurrency = this.options.concurrency ?? CONCURRENCY, consumerName = this.options.consumerName } = options;
    const onFailure: WorkerOptions<Out, In>['onFailure'] =
      given === undefined
        ? warnOfFirstFailure(this.name)
        : (error, delivery) => warnIfRejected('onFailure', given(error, delivery));
    if (!Number.isSafeInteger(concurrency) || concurrency < 1 || concurrency > LIMITS.groupMemberEvents)
      throw invalidArgument(`concurrency: ${concurrency} is not a number from 1 to ${LIMITS.groupMemberEvents}`);
    // In a test cluster, which worker gets a job must not depend on the speed of the machine.
    const prefetch = this.context.cluster.security.handlers === undefined ? 'adaptive' : 0;
    await this.work({ handler, onFailure, concurrency, prefetch, signal, stopTimeoutMs, maxRunMs, consumerName });
  }

  /**
   * Joins like {@link run} and yields one delivery at a time. Requesting the next one acknowledges the previous one. If
   * the loop exits through `break` or an error, an unsettled event is redelivered after a backoff.
   *
   * @example
   * const billing = client.group('billing', { glob: '/orders/*' });
   * for await (const { event } of billing.deliveries()) await charge(event.value());
   */
  deliveries(options: LoopOptions = {}): AsyncGenerator<Delivery<Out, In>, void, undefined> {
    checkLoopOptions(withoutApplied(options, this.options, GROUP_OPTION_KEYS));
    const { prefetch = this.options.prefetch, consumerName = this.options.consumerName } = options;
    const { signal, stopTimeoutMs, maxRunMs } = options;
    const loop = { prefetch, consumerName, signal, stopTimeoutMs, maxRunMs };
    const steps = deliveryLoop<Out, In>(
      (worker) => this.work({ ...worker, onFailure: warnOfFirstTimeout(this.name) }),
      loop,
    );
    return this.context.cluster.security.handlers?.iterate(steps) ?? steps;
  }

  private async work(options: WorkerOptions<Out, In>): Promise<void> {
    const { context, name, form } = this;
    const { kinds } = this.target;
    const stopTimeoutMs =
      options.stopTimeoutMs === undefined ? undefined : durationOf(options.stopTimeoutMs, 'stopTimeoutMs');
    const maxRunMs = options.maxRunMs === undefined ? undefined : durationOf(options.maxRunMs, 'maxRunMs');
    if (maxRunMs === 0) throw invalidArgument('maxRunMs: must be above 0');
    const stopSweeps = kinds?.sweep?.();
    try {
      await createOrAwaitGroup(this.target, options.signal);
      const { filter } = settingsOf(this.options, this.target.entityKeys);
      const namespaces =
        this.options.growFilter && filter ? compileNamespaces({ ...patternsOf(filter), matchDotted: true }) : undefined;
      await new Worker({ context, name, form, kinds, namespaces }, { ...options, stopTimeoutMs, maxRunMs }).run();
      throw clientClosed();
    } catch (error) {
      if (options.signal?.aborted !== true) throw error;
    } finally {
      stopSweeps?.();
    }
  }
}
