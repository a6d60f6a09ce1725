import type { Stored } from '../../tasks/index.ts';
import type { SchemaInput, SchemaOutput, StandardSchema } from '../options/standard-schema.ts';
import type { SignalSchemas, TaskDefinition } from './definition.ts';
import type { Restart } from './restart.ts';

/** The argument of a step's function. */
export interface StepContext {
  /** The same in every attempt of this step, and in no other step or run. Pass it to the service that you call. */
  readonly idempotencyKey: string;
  /** Aborted like {@link Steps.signal}, and if this attempt exceeds `maxRunMs`. */
  readonly signal: AbortSignal;
  /** Starts at 1, and counts the attempts that threw or timed out. */
  readonly attempt: number;
}

/**
 * The second argument of a task's handler. After a crash or a wait, the handler runs again from its start, and each
 * step that has ended returns its recorded result. So do all I/O in steps. A step is found by its name, which must be
 * unique within the run. Steps can run in parallel. `Signals` has the type of each signal's value, by name.
 */
export interface Steps<Signals = Record<string, unknown>, Input = unknown> {
  /** The id of the run. */
  readonly id: string;
  /** The handler's attempt. It starts at 1, and counts the attempts that threw or timed out. */
  readonly attempt: number;
  /** Aborted when the run ends or leaves this worker, or if the handler exceeds `maxRunMs` between steps. */
  readonly signal: AbortSignal;

  /**
   * Calls `fn` at least once, and returns its result as it is {@link Stored}. If `fn` throws or times out, it is called
   * again after a backoff. After the last attempt, this rejects with {@link StepFailed}.
   * @example
   * const customer = await step.run('customer', ({ idempotencyKey }) => crm.create(signup, idempotencyKey));
   */
  run<Result>(
    name: string,
    fn: (context: StepContext) => Result,
    options?: { readonly attempts?: number | undefined },
  ): Promise<Stored<Awaited<Result>>>;

  /**
   * Waits without holding a worker.
   * @example
   * await step.sleep('trial', 14 * DAY);
   */
  sleep(name: string, ms: number): Promise<void>;

  /**
   * Waits for the value that {@link Run.send} sends under this name, even if it came earlier. Returns undefined after
   * the timeout. Each further call with that name takes the next signal, once the previous call has returned.
   * @example
   * const isApproved = await step.waitFor('approval', { timeoutMs: 2 * DAY });
   */
  waitFor<Name extends keyof Signals & string>(
    name: Name,
    options?: { readonly timeoutMs?: undefined },
  ): Promise<Signals[Name]>;
  waitFor<Name extends keyof Signals & string>(
    name: Name,
    options: { readonly timeoutMs?: number | undefined },
  ): Promise<Signals[Name] | undefined>;

  /**
   * Starts a run of another task, and returns its output. Rejects with {@link StepFailed} if that run fails or is
   * cancelled. It is cancelled if this run ends first.
   * @example
   * const { text } = await step.call('contract', extract, signup.contract);
   */
  call<ChildInput extends StandardSchema, Output extends StandardSchema>(
    name: string,
    task: TaskDefinition<ChildInput, Output>,
    input: NoInfer<SchemaInput<ChildInput>>,
  ): Promise<SchemaOutput<Output>>;

  /**
   * Like {@link call} for each input, with the outputs in the same order. It settles when all children have ended, and
   * rejects with the first failure. It costs much less than many calls, because it replays the handler only a few
   * times.
   * @example
   * const texts = await step.map('documents', extract, signup.documents);
   */
  map<ChildInput extends StandardSchema, Output extends StandardSchema>(
    name: string,
    task: TaskDefinition<ChildInput, Output>,
    inputs: readonly NoInfer<SchemaInput<ChildInput>>[],
  ): Promise<SchemaOutput<Output>[]>;

  /**
   * Stores a value that {@link Run.info} reports as `progress`, and that {@link Run.progress} yields.
   * @example
   * await step.progress({ page, pages });
   */
  progress(value: unknown): Promise<void>;

  /**
   * Return this to start the run again with an empty record. It keeps its id, its tags and its unread signals, and its
   * steps get new idempotency keys.
   * @example
   * return step.restart({ customer, month: month + 1 });
   */
  restart(input: Input): Restart;
}

/** The value that `waitFor()` returns for each signal of a task. */
export type SignalValues<Signals extends SignalSchemas> = { [Name in keyof Signals]: SchemaOutput<Signals[Name]> };

/** Takes the types of values instead of schemas, which would fill the compiler's errors. */
export type TaskHandler<Input, Output, Signals = Record<string, unknown>, RestartInput = Input> = (
  input: Input,
  step: Steps<Signals, RestartInput>,
) => Output | Restart | Promise<Output | Restart>;
