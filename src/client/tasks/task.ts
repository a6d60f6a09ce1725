import { randomUUID } from 'node:crypto';
import { hasCode, invalidArgument } from '../../base/index.ts';
import {
  anyRecord,
  DELAY_KEY,
  groupOfTask,
  type ListedRun,
  listRuns,
  type NewRunEvent,
  RUN_STATES,
  type RunSelection,
  runIdOf,
} from '../../tasks/index.ts';
import type { CallOptions } from '../connection/signals.ts';
import type { ConsumerGroup, RunOptions } from '../consumers/consumer-group.ts';
import { wordOf } from '../options/arguments.ts';
import { warnIfRejected } from '../options/callbacks.ts';
import { optionsCheck } from '../options/option-check.ts';
import type { SchemaInput, SchemaOutput, StandardSchema } from '../options/standard-schema.ts';
import { warnOnce } from '../options/warnings.ts';
import type { AppendOptions } from '../produce/append-options.ts';
import type { Receipt } from '../produce/receipt.ts';
import { checkStream, storeOf, type TaskClient } from './client-store.ts';
import {
  checkDebouncedId,
  DRAFT_KINDS,
  type DraftOptions,
  type SignalSchemas,
  TaskDefinition,
  type TaskDraft,
} from './definition.ts';
import { RetryAfter } from './errors.ts';
import { failureOf } from './recorded-errors.ts';
import { Run, readerOf } from './run.ts';
import type { SignalValues, TaskHandler } from './steps.ts';
import { TaskWorker } from './task-worker.ts';

export interface StartOptions extends DraftOptions, CallOptions {}

export interface ListRunsOptions extends RunSelection, CallOptions {}

export interface WorkOptions extends Omit<RunOptions, 'onFailure'> {
  /**
   * How long each step may run, and the handler between its steps. A timeout aborts the `signal`, and is a failed
   * attempt. Default: 15 minutes.
   */
  readonly maxRunMs?: number | undefined;
  /** Stops the worker. It lets the running steps finish, and leaves the following ones to the next worker. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Called when a handler or a step has thrown, or a worker could not store its progress. By default, the task's first
   * error prints a warning.
   */
  readonly onFailure?: ((error: unknown, run: { readonly id: string }) => void) | undefined;
}

const checkDraft = optionsCheck<DraftOptions>(DRAFT_KINDS);
const checkStart = optionsCheck<StartOptions>({ ...DRAFT_KINDS, signal: 'signal' });
const checkList = optionsCheck<ListRunsOptions>({
  state: 'string',
  tenant: 'string',
  limit: 'number',
  after: 'string',
  signal: 'signal',
});

/** Starts, runs and lists the runs of a task in one stream. */
export class Task<
  Input extends StandardSchema = StandardSchema,
  Output extends StandardSchema = StandardSchema,
  Signals extends SignalSchemas = SignalSchemas,
> {
  readonly name: string;
  private readonly client: TaskClient;
  private readonly definition: TaskDefinition<Input, Output, Signals>;
  private readonly queue: ConsumerGroup;

  /** @internal Created by FlotillaClient. */
  constructor(client: TaskClient, definition: TaskDefinition<Input, Output, Signals>) {
    if (!(definition instanceof TaskDefinition)) throw invalidArgument('definition: must be a result of defineTask()');
    this.name = definition.name;
    this.client = client;
    this.definition = definition;
    this.queue = client.group(groupOfTask(definition.name), definition.queue);
  }

  /**
   * Starts a run, and resolves once it is stored. If the stream still has a run with this `id`, it returns that one,
   * with `isDuplicate`, whatever its input was. So pass an `id` if the call may be repeated.
   * @example
   * const run = await task.start(doc, { id: doc.id });
   */
  async start(input: SchemaInput<Input>, options: StartOptions = {}): Promise<Run<Input, Output, Signals>> {
    checkStart(options);
    checkDebouncedId(options);
    const { client, definition } = this;
    const { id = randomUUID(), signal } = options;
    const event = definition.startEvent(input, { ...options, id });
    const earlier = anyRecord({ task: this.name, id });
    const condition = options.id === undefined ? {} : ({ expectNone: earlier, history: 'partial' } as const);
    await checkStream(client, signal);
    try {
      return new Run(client, definition, id, (await this.enqueue(event, { signal, ...condition })).id);
    } catch (error) {
      if (options.id === undefined || !hasCode(error, 'CONDITION_FAILED')) throw error;
      return new Run(client, definition, id, null);
    }
  }

  /** A timer must be below the stream's max-age. A worker divides a longer delay into several, as it does a sleep. */
  private async enqueue(start: NewRunEvent, options: AppendOptions): Promise<Receipt> {
    const { delayMs, metadata } = start;
    return await this.queue.enqueue(start, options).catch((error: unknown) => {
      if (delayMs === undefined || !hasCode(error, 'INVALID_ARGUMENT')) throw error;
      const divided = { ...start, delayMs: undefined, metadata: { ...metadata, [DELAY_KEY]: String(delayMs) } };
      return this.queue.enqueue(divided, options);
    });
  }

  /**
   * Returns the event that starts a run. Append it together with other events, or give it to a recurring schedule.
   * Without an `id`, the run gets the id of that event. If the `id` is taken, the event does nothing.
   * @example
   * await client.append([placed, fulfil.draft(order, { id: order.id })]);
   */
  draft(input: SchemaInput<Input>, options: DraftOptions = {}): TaskDraft {
    checkDraft(options);
    checkDebouncedId(options);
    return this.definition.startEvent(input, options) as TaskDraft;
  }

  /** Returns a handle to a run without contacting the cluster. */
  get(id: string): Run<Input, Output, Signals> {
    return new Run(this.client, this.definition, id);
  }

  /**
   * Returns a page of runs, the most recently changed first. Waiting runs come in the order in which they wake.
   * @example
   * for (const { id, error } of await task.list({ state: 'failed' })) console.log(id, error?.message);
   */
  async list(options: ListRunsOptions = {}): Promise<ListedRun<SchemaOutput<Input>, SchemaOutput<Output>>[]> {
    checkList(options);
    const selection = { ...options, state: wordOf(options.state, RUN_STATES, 'state') };
    return await listRuns(storeOf(this.client, options.signal), this.name, selection, readerOf(this.definition));
  }

  /**
   * Calls `handler` for the task's runs, in any number of processes. It resolves and rejects like
   * {@link ConsumerGroup.run}. It first stores the definition's limits, which needs `manage` if they have changed.
   * @example
   * await task.work(async (doc, { signal }) => ({ text: await ocr(doc, signal) }), { signal });
   */
  async work(
    handler: TaskHandler<SchemaOutput<Input>, SchemaInput<Output>, SignalValues<Signals>, SchemaInput<Input>>,
    options: WorkOptions = {},
  ): Promise<void> {
    if (typeof handler !== 'function') throw invalidArgument('handler: must be a function');
    const { onFailure: given } = options;
    if (given !== undefined && typeof given !== 'function') throw invalidArgument('onFailure: must be a function');
    const report = (error: unknown, id: string): void => {
      if (given !== undefined) {
        warnIfRejected('onFailure', given(error, { id }));
        return;
      }
      // It would use up the task's one warning, although nothing is wrong.
      if (error instanceof RetryAfter) return;
      const { message, stack } = failureOf(error).error;
      const advice = 'Its record has the error. Set onFailure to be notified of every failure.';
      const text = `run ${id} of task "${this.name}" threw: ${stack ?? message}\n${advice}`;
      warnOnce('FLOTILLA_HANDLER_FAILED', text, `task ${this.name}`);
    };
    const onFailure: RunOptions['onFailure'] =
      given && ((error, { event }) => report(error, runIdOf(this.name, event) ?? event.namespace));
    await new TaskWorker(this.client, this.definition, handler as TaskWorker['handler'], report).run({
      ...options,
      onFailure,
    });
  }
}
