/**
 * One call of a handler. This is the only part that runs the application's code. It tells the machine what that code
 * asks for and how it ends, and decides nothing itself. A step's promise is pending until {@link Replay.resolve}.
 */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';
import { FlotillaError, invalidArgument, messageOf } from '../../base/index.ts';
import {
  type CallResult,
  checkStepName,
  decode,
  encode,
  type HandlerResult,
  mistake,
  type RunMachine,
  type RunView,
  type StepRecord,
  type StepRequest,
  type StoredValue,
  signalKeyed,
  signalNameOf,
} from '../../tasks/index.ts';
import { optionsCheck } from '../options/option-check.ts';
import { traceTask } from '../tracing/task-span.ts';
import { type ChildWork, stepKey } from './children.ts';
import { attemptsOf, TaskDefinition } from './definition.ts';
import { delayOf, StepFailed } from './errors.ts';
import { failureOf } from './recorded-errors.ts';
import { Restart } from './restart.ts';
import { handleRejections, StepPromise } from './step-promise.ts';
import type { StepContext, Steps } from './steps.ts';
import { readValue, storedOutput } from './values.ts';

export interface ReplayTerms {
  readonly definition: TaskDefinition;
  readonly machine: RunMachine;
  readonly view: RunView;
  /** Its signal is created on first use, which costs more than the rest of a step. */
  readonly delivery: { readonly signal: AbortSignal };
  readonly nowMs: () => number;
  /** Called after each report to the machine. If the handler `isBusy`, its pending callbacks may report more. */
  readonly onInput: (isBusy: boolean) => void;
}

/** What only this side knows of a step. */
interface Work {
  readonly request: StepRequest;
  readonly fn?: (context: StepContext) => unknown;
  /** The async context in which the handler has called the step. */
  readonly caller?: AsyncResource;
  readonly children?: ChildWork;
}

const checkRunOptions = optionsCheck<{ attempts: 0 }>({ attempts: 'any' });
const checkWaitOptions = optionsCheck<{ timeoutMs: 0 }>({ timeoutMs: 'any' });

/** The replay whose code is running. A replay skips a step's function, and so would skip any step inside it. */
const CURRENT = new AsyncLocalStorage<{ readonly replay: Replay; readonly isCurrentStep?: () => boolean }>();

export class Replay {
  /** What the handler has thrown, and what a step's function has thrown last. */
  thrown: { readonly error: unknown } | undefined;
  stepThrown: { readonly error: unknown } | undefined;
  /** Resolves the calls of `progress()` whose value is not stored yet. */
  readonly awaitingProgress: (() => void)[] = [];
  private readonly terms: ReplayTerms;
  private readonly called = new Map<string, Work & { readonly settle: PromiseWithResolvers<unknown> }>();
  /** The current attempt of each running step. One that has timed out may still return. */
  private readonly running = new Map<string, AbortController>();
  private readonly left = new AbortController();
  private signal: AbortSignal | undefined;
  private isClosed = false;
  /** By the name of a signal, the number of its waits. */
  private readonly waits = new Map<unknown, number>();
  private restart: Restart | undefined;
  private stopHandlingRejections: (() => void) | undefined;

  constructor(terms: ReplayTerms) {
    this.terms = terms;
  }

  start(handler: (step: Steps) => unknown, attempt: number): void {
    const call = async (): Promise<unknown> => await handler(this.steps(attempt));
    CURRENT.run({ replay: this }, call).then(
      (value) => this.finish(this.resultOfHandler(value)),
      (error: unknown) => this.fail(error),
    );
  }

  call(name: string, attempt: number): void {
    const { view } = this.terms;
    const { fn, caller } = this.called.get(name) ?? {};
    const own = new AbortController();
    let signal: AbortSignal | undefined;
    const signalOfStep = (): AbortSignal => (signal ??= AbortSignal.any([this.abortSignal(), own.signal]));
    const context = {
      idempotencyKey: stepKey(view, name),
      attempt,
      get signal() {
        return signalOfStep();
      },
    };
    const described = { task: view.task, id: view.id, step: name, traceparent: view.record.traceparent };
    const isCurrent = (): boolean => this.running.get(name) === own;
    const call = async (): Promise<unknown> =>
      await CURRENT.run({ replay: this, isCurrentStep: isCurrent }, () => fn?.(context));
    this.running.set(name, own);
    caller
      ?.runInAsyncScope(() => traceTask(described, call))
      .then(
        (value) =>
          isCurrent() &&
          this.returned(
            name,
            resultOf(() => encode(value), `step "${name}": its result`),
          ),
        (error: unknown) => isCurrent() && this.threw(name, error),
      );
  }

  /** Without a name, it is the handler that has taken too long. */
  timeOut(name: string | undefined, maxRunMs: number): void {
    const message = `the ${name === undefined ? 'handler' : 'step'} did not finish within ${maxRunMs} ms (maxRunMs)`;
    const error = Object.assign(new Error(message), { name: 'TimeoutError', code: 'DEADLINE_EXCEEDED' });
    const aborted = name === undefined ? this.left : this.running.get(name);
    if (name === undefined) this.fail(error);
    else this.threw(name, error);
    aborted?.abort(error);
  }

  childrenOf(name: string): ChildWork | undefined {
    return this.called.get(name)?.children;
  }

  resolve(step: StepRecord): void {
    const called = this.called.get(step.name);
    if (step.error === undefined) called?.settle.resolve(this.valueOf(step, called));
    else {
      this.stopHandlingRejections ??= handleRejections(() => CURRENT.getStore()?.replay === this && !this.isInStep);
      called?.settle.reject(new StepFailed(step.name, structuredClone(step.error)));
    }
  }

  /** Aborts whatever still runs. The promises of the open steps stay pending for ever. */
  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.running.clear();
    if (this.signal !== undefined) this.left.abort(leftError());
    for (const resolve of this.awaitingProgress.splice(0)) resolve();
    this.stopHandlingRejections?.();
  }

  private abortSignal(): AbortSignal {
    if (this.isClosed) this.left.abort(leftError());
    this.signal ??= AbortSignal.any([this.terms.delivery.signal, this.left.signal]);
    return this.signal;
  }

  private get isOpen(): boolean {
    return !this.isClosed && this.terms.machine.isReplaying;
  }

  private resultOfHandler(value: unknown): HandlerResult {
    const { restart } = this;
    if (restart === undefined) return resultOf(() => storedOutput(value, this.terms.definition.output), 'output');
    if (value === restart) return { kind: 'restart', start: restart.start };
    return { kind: 'fault', error: mistake('the handler has called step.restart(), and must return its result') };
  }

  private fail(error: unknown): void {
    if (this.isOpen) this.thrown = { error };
    this.finish(failureOf(error));
  }

  private finish(result: HandlerResult): void {
    if (this.isOpen) this.terms.machine.finished(result, this.terms.nowMs());
    this.terms.onInput(false);
  }

  private threw(name: string, error: unknown): void {
    this.stepThrown = { error };
    this.returned(name, failureOf(error));
  }

  private returned(name: string, result: CallResult): void {
    this.running.delete(name);
    this.terms.machine.returned(name, result, this.terms.nowMs());
    this.terms.onInput(false);
  }

  /** The methods are closures, so that a handler can destructure them. */
  private steps(attempt: number): Steps {
    const { view, definition } = this.terms;
    const signal = (): AbortSignal => this.abortSignal();
    const delegate = (kind: 'call' | 'map', name: string, task: unknown, inputs: unknown): Work => {
      if (!(task instanceof TaskDefinition)) throw invalidArgument('task: must be a result of defineTask()');
      if (!Array.isArray(inputs)) throw invalidArgument('inputs: must be an array');
      const request = { kind, task: task.name, count: inputs.length, key: stepKey(view, name) };
      return { request, children: { task, inputs: [...inputs] } };
    };
    return {
      id: view.id,
      attempt,
      get signal() {
        return signal();
      },
      run: (name, fn, options = {}) =>
        this.request(name, () => {
          checkRunOptions(options);
          if (typeof fn !== 'function') throw invalidArgument('fn: must be a function');
          const attempts = options.attempts === undefined ? undefined : attemptsOf(options.attempts);
          return { request: { kind: 'run', attempts }, fn, caller: new AsyncResource('FlotillaStep') };
        }),
      sleep: (name, ms) => this.request(name, () => ({ request: { kind: 'sleep', ms: delayOf(ms, 'ms') } })),
      waitFor: (name, options = {}) => this.waitFor(name, options),
      call: (name, task, input) => this.request(name, () => delegate('call', name, task, [input])),
      map: (name, task, inputs) => this.request(name, () => delegate('map', name, task, inputs)),
      progress: (value) => this.progress(value),
      restart: (input) => {
        this.restart = new Restart(this.orFault('restart', () => definition.startInput(input)) ?? {});
        return this.restart;
      },
    };
  }

  private waitFor<Value>(signal: string, options: { readonly timeoutMs?: number | undefined }): Promise<Value> {
    const count = (this.waits.get(signal) ?? 0) + 1;
    const nameOf = (number: number): string => (number === 1 ? signal : `${signal}#${number}`);
    this.waits.set(signal, count);
    const describe = (): Work => {
      checkWaitOptions(options);
      this.terms.definition.signalSchema(signal);
      const ms = options.timeoutMs === undefined ? undefined : delayOf(options.timeoutMs, 'timeoutMs');
      return { request: { kind: 'waitFor', ms, ...(count > 1 && { signal, previous: nameOf(count - 1) }) } };
    };
    return this.request(nameOf(count), describe, signal);
  }

  private get isInStep(): boolean {
    const current = CURRENT.getStore();
    return current?.replay === this && current.isCurrentStep !== undefined;
  }

  private request<Result>(name: string, describe: () => Work, givenName = name): Promise<Result> {
    const { machine, onInput } = this.terms;
    const settle = StepPromise.watched(() => {
      machine.awaited(name);
      onInput(true);
    });
    const nested = this.isInStep && invalidArgument('a step cannot be called inside step.run()');
    // The run ends only after the outer step, which must therefore not wait for ever.
    if (nested) settle.reject(nested);
    if (this.isOpen)
      this.orFault(`step ${JSON.stringify(name)}`, () => {
        checkStepName(givenName);
        const work = describe();
        if (nested) throw nested;
        if (!this.called.has(name)) this.called.set(name, { ...work, settle });
        machine.request(name, work.request, this.terms.nowMs());
      });
    return settle.promise as Promise<Result>;
  }

  private progress(value: unknown): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const report = (): boolean => this.terms.machine.progress(encode(value).value, this.isInStep);
    // An attempt that has timed out would mix its values into those of the next.
    const isOver = this.isClosed || (this.isInStep && !CURRENT.getStore()?.isCurrentStep?.());
    if (!isOver && this.orFault('progress', report)) this.awaitingProgress.push(resolve);
    else resolve();
    return promise;
  }

  /** A wrong call fails the run. If it threw instead, a `catch` might take it for a failure, and compensate. */
  private orFault<Result>(what: string, report: () => Result): Result | undefined {
    try {
      return report();
    } catch (error) {
      this.terms.machine.fault(mistake(`${what}: ${messageOf(error)}`));
      return undefined;
    } finally {
      this.terms.onInput(true);
    }
  }

  private valueOf(step: StepRecord, { children: work }: Work): unknown {
    const { kind, value, children } = step;
    const { view, definition } = this.terms;
    const name = signalNameOf(step);
    if (kind === 'waitFor')
      return value && readValue(signalKeyed(view, name, value) ?? {}, definition.signalSchema(name));
    if (children === undefined) return decode(step);
    const outputs = children.results.map((result) =>
      readValue({ value: result?.[1], ...result?.[2] }, work?.task.output),
    );
    return kind === 'call' ? outputs[0] : outputs;
  }
}

/** The work is done, so a value that cannot be stored is no failure for which to try again or to compensate. */
function resultOf(store: () => StoredValue, what: string): CallResult {
  try {
    return { kind: 'value', value: store() };
  } catch (error) {
    return { kind: 'fault', error: mistake(`${what}: ${messageOf(error)}`) };
  }
}

function leftError(): FlotillaError {
  return new FlotillaError('CANCELLED', 'the run has left this worker');
}
