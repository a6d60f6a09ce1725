import { setTimeout as sleep } from 'node:timers/promises';
import { type ErrorCode, FlotillaError } from '../../base/index.ts';
import {
  cancelRun,
  dataOf,
  describeRun,
  groupOfTask,
  inspectRun,
  type Outcome,
  outputOf,
  type RunInfo,
  type RunName,
  type RunRecord,
  type RunState,
  type RunStore,
  retryModeOf,
  retryRun,
  runNamespace,
  runNotFound,
  signalEvent,
  signalRun,
  type ValueReader,
} from '../../tasks/index.ts';
import type { CallOptions } from '../connection/signals.ts';
import type { JobWaitOptions } from '../consumers/job-waits.ts';
import { optionsCheck } from '../options/option-check.ts';
import type { SchemaInput, SchemaOutput, StandardSchema } from '../options/standard-schema.ts';
import { checkStream, conditionOf, storeOf, type TaskClient } from './client-store.ts';
import {
  checkOwnTags,
  type DraftOptions,
  type SignalSchemas,
  type TaskDefinition,
  type TaskDraft,
} from './definition.ts';
import { delayOf, errorOfOutcome } from './errors.ts';
import { followProgress, type ProgressOptions, type ProgressUpdate } from './progress.ts';
import { readValue } from './values.ts';

export interface RetryRunOptions extends CallOptions {
  /**
   * True repeats all steps and children under new idempotency keys, and forgets the signals. False keeps them, even if
   * a step has started after the failure.
   */
  readonly restart?: boolean | undefined;
}

export interface SignalOptions {
  /**
   * Signals with an id queue, and each `waitFor()` takes the next. A repeated id is stored once, so take it from the
   * request or message that the signal stands for. Up to 200 characters.
   */
  readonly id?: string | undefined;
}

export interface SendOptions<Input = unknown> extends SignalOptions, CallOptions {
  /**
   * Starts the run together with the signal, if it does not exist or has succeeded, or if its handler returns without
   * taking the signal. It needs `id`.
   */
  readonly start?: ({ readonly input: Input } & Pick<DraftOptions, 'tags' | 'priority'>) | undefined;
}

export interface SignalDraftOptions extends SignalOptions {
  /** As in `send()`, but a repetition is recognized only until the run restarts. */
  readonly id?: string | undefined;
  /** Pass the tags of the run, so that an erasure by one of them covers the signal. */
  readonly tags?: readonly string[] | undefined;
}

const checkSend = optionsCheck<SendOptions>({ id: 'string', start: 'object', signal: 'signal' });
const checkStart = optionsCheck<NonNullable<SendOptions['start']>>({ input: 'any', tags: 'any', priority: 'number' });
const checkDraft = optionsCheck<SignalDraftOptions>({ id: 'string', tags: 'any' });
const checkProgress = optionsCheck<ProgressOptions>({ after: 'string', signal: 'signal' });
const checkCall = optionsCheck<CallOptions>({ signal: 'signal' });
const checkWait = optionsCheck<JobWaitOptions>({ timeoutMs: 'any', signal: 'signal' });
const checkRetry = optionsCheck<RetryRunOptions>({ restart: 'boolean', signal: 'signal' });

/** A cancellation does not end a job that no worker takes, so a wait for the job also reads the run now and then. */
const POLL_MS = { first: 1000, max: 30_000 };
/** The job has ended, or may have. The run's events tell what that means. */
const JOB_ENDS: readonly ErrorCode[] = ['JOB_PARKED', 'JOB_CANCELLED', 'POSITION_REMOVED', 'DEADLINE_EXCEEDED'];

/** A handle to one run. Its calls reject with NOT_FOUND if the run was never started, or is erased or expired. */
export class Run<
  Input extends StandardSchema = StandardSchema,
  Output extends StandardSchema = StandardSchema,
  Signals extends SignalSchemas = SignalSchemas,
> {
  readonly id: string;
  /** True if `start()` found a run with this id, and so started none. */
  readonly isDuplicate: boolean;
  private readonly client: TaskClient;
  private readonly definition: TaskDefinition<Input, Output, Signals>;
  private readonly name: RunName;
  /** The job that owns the run at first, if this handle has started it. */
  private readonly startId: string | undefined;

  /** @internal */
  constructor(
    client: TaskClient,
    definition: TaskDefinition<Input, Output, Signals>,
    id: string,
    startId?: string | null,
  ) {
    this.client = client;
    this.definition = definition;
    this.id = id;
    this.name = { task: definition.name, id };
    this.isDuplicate = startId === null;
    this.startId = startId ?? undefined;
    runNamespace(this.name);
  }

  /**
   * Returns the run's record.
   * @example
   * const { state, progress, waitingFor } = await task.get(id).info();
   */
  async info(options: CallOptions = {}): Promise<RunInfo<SchemaOutput<Input>, SchemaOutput<Output>>> {
    checkCall(options);
    const run = await inspectRun(storeOf(this.client, options.signal), this.name);
    if (run === undefined) throw runNotFound(this.name);
    return describeRun(run, readerOf(this.definition));
  }

  /**
   * Waits until the run has ended, and returns its output. Rejects with RUN_FAILED or RUN_CANCELLED, whose `cause` is
   * the recorded error.
   * @example
   * const { text } = await run.result({ timeoutMs: 60_000 });
   */
  async result(options: JobWaitOptions = {}): Promise<SchemaOutput<Output>> {
    checkWait(options);
    const { timeoutMs, signal } = options;
    const deadlineMs =
      timeoutMs === undefined ? Number.POSITIVE_INFINITY : performance.now() + delayOf(timeoutMs, 'timeoutMs');
    let ownerId = this.startId;
    for (let pollMs = POLL_MS.first; ; pollMs = Math.min(2 * pollMs, POLL_MS.max)) {
      const waitMs = Math.max(1, Math.min(pollMs, deadlineMs - performance.now()));
      let outcome = ownerId === undefined ? undefined : await this.successOf(ownerId, waitMs, signal);
      if (outcome === undefined) {
        const run = await inspectRun(storeOf(this.client, signal), this.name);
        if (run === undefined) throw runNotFound(this.name);
        outcome = run.outcome;
        ownerId = run.view.ownerId;
      }
      if (outcome?.state === 'succeeded') return readValue(outputOf(outcome), this.definition.output);
      if (outcome !== undefined) throw errorOfOutcome(this.name, outcome);
      if (performance.now() >= deadlineMs)
        throw new FlotillaError('DEADLINE_EXCEEDED', `run ${this.id} did not end within ${timeoutMs} ms; it continues`);
    }
  }

  /** Waits for one job. Only a success is final, because `retry()` may have reopened the run since any other end. */
  private async successOf(
    job: string,
    timeoutMs: number,
    signal: AbortSignal | undefined,
  ): Promise<Outcome | undefined> {
    try {
      const events = await this.client.group(groupOfTask(this.name.task)).waitFor(job, { timeoutMs, signal });
      const last = events.find(({ type }) => type === 'end');
      const outcome = last && dataOf<RunRecord>(last).outcome;
      return outcome?.state === 'succeeded' ? outcome : undefined;
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      // A draft can be appended before any worker has created the consumer group.
      if (error.reason === 'UNKNOWN_GROUP') await sleep(Math.min(timeoutMs, POLL_MS.first));
      else if (error.code !== 'NOT_FOUND' && !JOB_ENDS.includes(error.code)) throw error;
      return undefined;
    }
  }

  /**
   * Sends a value to `waitFor(name)`, even if the handler has not reached it. With an `id`, it returns true if the
   * signal is stored, now or earlier, and false if the run has ended. Without one, only the first value of each name
   * counts, so it also returns false if the wait has a value or has timed out.
   * @example
   * await task.get(id).send('approval', true);
   * await chat.get(user).send('message', text, { id: request.id, start: { input: { summary: '' } } });
   */
  async send<Name extends keyof Signals & string>(
    name: Name,
    value: SchemaInput<Signals[Name]>,
    options: SendOptions<SchemaInput<Input>> = {},
  ): Promise<boolean> {
    checkSend(options);
    const { client, definition } = this;
    const { id, start: given, signal } = options;
    const sent = definition.signalOf(name, value, id);
    const store = storeOf(client, signal);
    if (given === undefined)
      return await signalRun(store, this.name, sent, { check: (each) => definition.checkSignal(each) });
    checkStart(given, 'start');
    const start = definition.startEvent(given.input, { ...given, id: this.id }, 'start.input');
    await checkStream(client, signal);
    // Like a start, this creates the task's consumer group, without which retention would not wait for the run.
    const queue = client.group(groupOfTask(definition.name), definition.queue);
    const append: RunStore['append'] = (events, expectNone, basis) =>
      queue.enqueue(events, { signal, ...conditionOf(expectNone, basis) });
    return await signalRun({ ...store, append }, this.name, sent, { start });
  }

  /**
   * Returns the event that sends a signal, to append it together with other events. The run must exist by then.
   * @example
   * await order.change(() => [paid, fulfil.get(id).draft('payment', { cents })]);
   */
  draft<Name extends keyof Signals & string>(
    name: Name,
    value: SchemaInput<Signals[Name]>,
    options: SignalDraftOptions = {},
  ): TaskDraft {
    checkDraft(options);
    const { id, tags = [] } = options;
    checkOwnTags(tags);
    return signalEvent(this.name, this.definition.signalOf(name, value, id), tags) as TaskDraft;
  }

  /**
   * Yields every value of `step.progress()` in order, until the run ends in any way.
   * @example
   * for await (const { value, cursor } of run.progress({ after: lastEventId })) send(cursor, value);
   */
  progress(options: ProgressOptions = {}): AsyncGenerator<ProgressUpdate, void, undefined> {
    checkProgress(options);
    return followProgress(this.client, this.name, options);
  }

  /**
   * Cancels the run and its children, and aborts the handler's signal. No `catch` or `finally` around a step runs.
   * Returns `cancelled`, or the state in which the run had already ended.
   * @example
   * if ((await run.cancel()) === 'cancelled') console.log('no further step will be recorded');
   */
  async cancel(options: CallOptions = {}): Promise<RunState> {
    checkCall(options);
    return await cancelRun(storeOf(this.client, options.signal), this.name);
  }

  /**
   * Opens a failed or cancelled run again, with fresh attempts. Steps that have succeeded keep their results, also in
   * its children. Rejects with CONDITION_FAILED in any other state. If a step started after the failure, it may have
   * undone earlier ones, so the call then needs `restart`.
   * @example
   * await task.get(id).retry();
   */
  async retry(options: RetryRunOptions = {}): Promise<void> {
    checkRetry(options);
    await retryRun(storeOf(this.client, options.signal), this.name, retryModeOf(options.restart));
  }
}

export function readerOf(definition: TaskDefinition): ValueReader {
  const { signals = {} } = definition;
  return (stored, role) => {
    if (typeof role !== 'object') return readValue(stored, role && definition[role]);
    return readValue(stored, Object.hasOwn(signals, role.signal) ? signals[role.signal] : undefined);
  };
}
