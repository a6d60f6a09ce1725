import { setTimeout as sleep } from 'node:timers/promises';
import { type ErrorCode, FlotillaError, invalidArgument, messageOf } from '../../base/index.ts';
import {
  cancelRun,
  dataOf,
  describeRun,
  encode,
  groupOfTask,
  inspectRun,
  type Outcome,
  outputOf,
  type RunInfo,
  type RunName,
  type RunRecord,
  type RunState,
  retryModeOf,
  retryRun,
  runNamespace,
  runNotFound,
  type StoredValue,
  signalRun,
  type ValueReader,
} from '../../tasks/index.ts';
import type { CallOptions } from '../connection/signals.ts';
import type { JobWaitOptions } from '../consumers/job-waits.ts';
import { optionsCheck } from '../options/option-check.ts';
import type { SchemaOutput, StandardSchema } from '../options/standard-schema.ts';
import { storeOf, type TaskClient } from './client-store.ts';
import type { TaskDefinition } from './definition.ts';
import { delayOf, errorOfOutcome } from './errors.ts';
import { readValue } from './values.ts';

export interface RetryRunOptions extends CallOptions {
  /**
   * True repeats all steps and children under new idempotency keys, and forgets the signals. False keeps them, even if
   * a step has started after the failure.
   */
  readonly restart?: boolean | undefined;
}

export const checkCall = optionsCheck<CallOptions>({ signal: 'signal' });
const checkWait = optionsCheck<JobWaitOptions>({ timeoutMs: 'any', signal: 'signal' });
const checkRetry = optionsCheck<RetryRunOptions>({ restart: 'boolean', signal: 'signal' });

/** A cancellation does not end a job that no worker takes, so a wait for the job also reads the run now and then. */
const POLL_MS = { first: 1000, max: 30_000 };
/** The job has ended, or may have. The run's events tell what that means. */
const JOB_ENDS: readonly ErrorCode[] = ['JOB_PARKED', 'JOB_CANCELLED', 'POSITION_REMOVED', 'DEADLINE_EXCEEDED'];

/** A handle to one run. Its calls reject with NOT_FOUND if the run was never started, or is erased or expired. */
export class Run<Input extends StandardSchema = StandardSchema, Output extends StandardSchema = StandardSchema> {
  readonly id: string;
  /** True if `start()` found a run with this id, and so started none. */
  readonly isDuplicate: boolean;
  private readonly client: TaskClient;
  private readonly definition: TaskDefinition<Input, Output>;
  private readonly name: RunName;
  /** The job that owns the run at first, if this handle has started it. */
  private readonly startId: string | undefined;

  /** @internal */
  constructor(client: TaskClient, definition: TaskDefinition<Input, Output>, id: string, startId?: string | null) {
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
   * Sends a value to the step `waitFor(name)`, even if the handler has not reached it. The first value of each name
   * counts. Returns false if this one does not, if the wait has timed out, or if the run has ended.
   * @example
   * await task.get(id).send('approval', true);
   */
  async send(name: string, value: unknown, options: CallOptions = {}): Promise<boolean> {
    checkCall(options);
    return await signalRun(storeOf(this.client, options.signal), this.name, name, storedSignal(value));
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

function storedSignal(value: unknown): StoredValue {
  try {
    const stored = encode(value);
    if (stored.value === undefined) throw new TypeError('is undefined, which waitFor() returns for a timeout');
    return stored;
  } catch (error) {
    throw invalidArgument(`value: ${messageOf(error)}`);
  }
}

export function readerOf(definition: TaskDefinition): ValueReader {
  return (stored, role) => readValue(stored, role && definition[role]);
}
