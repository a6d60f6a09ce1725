/** What applications and operators see of a run. */
import { FlotillaError, hasCode } from '../base/index.ts';
import { childId } from './children.ts';
import { type RunView, signalKeyed } from './fold.ts';
import { isOwnTag, type RunName, TAGS, tagValue } from './layout.ts';
import {
  type Attempts,
  hasEnded,
  type Outcome,
  outputOf,
  type RunError,
  type StepRecord,
  type StoredValue,
} from './record.ts';
import type { RunEvent } from './run-events.ts';
import { handledSignals, keyOfSignal, knownSignal, signalAddress, signalNameOf } from './signals.ts';
import { type LoadedRun, loadRun, type OwnerJob, type RunStore } from './store.ts';

export const RUN_STATES = ['queued', 'running', 'waiting', 'succeeded', 'failed', 'cancelled'] as const;

/** A `waiting` run holds no worker. It waits for a timer, a backoff, a signal or its children. */
export type RunState = (typeof RUN_STATES)[number];

export interface StepInfo {
  readonly name: string;
  readonly kind: StepRecord['kind'];
  /** For a `waitFor`, the name of its signal. A repeated wait has a name such as `message#2`. */
  readonly signal: string | undefined;
  readonly state: 'open' | 'succeeded' | 'failed';
  readonly startedAt: Date;
  readonly endedAt: Date | undefined;
  /** The end of its sleep, timeout or backoff. */
  readonly wakeAt: Date | undefined;
  readonly result: unknown;
  /** The number of failed attempts, and the last one's error. */
  readonly failures: number;
  readonly error: RunError | undefined;
  /** The errors of the last five failed attempts, oldest first, unless the step has succeeded since. */
  readonly errors: readonly (RunError & { readonly at: Date })[];
  /** The runs that a `call` or `map` has started, in the order of its inputs. */
  readonly children: { readonly task: string; readonly ids: readonly string[]; readonly succeeded: number } | undefined;
}

export interface SignalInfo {
  readonly name: string;
  readonly id: string | undefined;
  readonly value: unknown;
  readonly at: Date;
  /** Whether a `waitFor()` has taken it. */
  readonly isRead: boolean;
  /** Why the worker's schema has refused it. */
  readonly error: string | undefined;
}

/** Turns a stored value into what the application sees. */
export type ValueReader = (stored: StoredValue, role?: 'input' | 'output' | { readonly signal: string }) => unknown;

/** The record of a run. */
export interface RunInfo<Input = unknown, Output = unknown> extends RunName {
  readonly state: RunState;
  readonly input: Input;
  /** Set once the run has succeeded. */
  readonly output: Output | undefined;
  /** Why the run has failed or was cancelled. */
  readonly error: RunError | undefined;
  readonly tenant: string | undefined;
  readonly priority: number;
  readonly tags: readonly string[];
  readonly parent: RunName | undefined;
  readonly createdAt: Date;
  readonly startedAt: Date | undefined;
  readonly endedAt: Date | undefined;
  /** When a waiting run continues at the latest. Undefined if it waits without a limit. */
  readonly wakeAt: Date | undefined;
  /** The steps that a waiting run waits for. */
  readonly waitingFor: readonly string[];
  /** How often the run has started again. The input, attempts, steps and signals are those since the last time. */
  readonly restarts: number;
  /** The handler's attempts since the start or the last `retry()`. A replay after a wait is not an attempt. */
  readonly attempts: number;
  /** The errors of the last five failed attempts, oldest first. */
  readonly errors: readonly (RunError & { readonly at: Date })[];
  /** The last value of `step.progress()`. */
  readonly progress: unknown;
  readonly steps: readonly StepInfo[];
  /** The signals that the run has received, oldest first. */
  readonly signals: readonly SignalInfo[];
}

export interface InspectedRun extends LoadedRun {
  readonly state: RunState;
  /** Set if the run has ended, even if no `end` says so. */
  readonly outcome: Outcome | undefined;
}

export function runNotFound({ task, id }: RunName): FlotillaError {
  return new FlotillaError('NOT_FOUND', `task "${task}" has no run ${JSON.stringify(id)}; it may be erased or expired`);
}

/** Loads a run together with its owning job, which an operator may have ended without a trace in the run's events. */
export async function inspectRun(
  store: RunStore,
  name: RunName,
  dueStart?: RunEvent,
): Promise<InspectedRun | undefined> {
  let ended: { readonly ownerId: string; readonly outcome: Outcome } | undefined;
  for (;;) {
    const loaded = await loadRun(store, name, dueStart);
    if (loaded === undefined || loaded.view.record.isGone) return undefined;
    const { view } = loaded;
    const outcome = recordedOutcome(view) ?? (ended?.ownerId === view.ownerId ? ended.outcome : undefined);
    if (outcome !== undefined) return { ...loaded, state: outcome.state, outcome };
    const job = await store.job(name.task, view.ownerId).catch((error: unknown): OwnerJob | undefined => {
      if (!hasCode(error, 'NOT_FOUND')) throw error;
      return error.reason === 'UNKNOWN_GROUP' ? undefined : { state: 'finished', lastError: '' };
    });
    const lost = job === undefined ? undefined : outcomeOfJob(job, view.ownerId);
    if (lost === undefined) return { ...loaded, state: openState(view, job), outcome: undefined };
    // Usually the job has just passed the run on. Only a read that follows its end can tell.
    ended = { ownerId: view.ownerId, outcome: lost };
  }
}

function recordedOutcome({ record, cancel }: RunView): Outcome | undefined {
  return record.outcome ?? (cancel && { state: 'cancelled' });
}

function outcomeOfJob({ state, lastError }: OwnerJob, id: string): Outcome | undefined {
  const error = (what: string): RunError => ({ name: 'JobEnded', message: `its job ${id} was ${what}` });
  if (state === 'cancelled') return { state, error: error('cancelled or dropped') };
  if (state === 'parked') return { state: 'failed', error: error(`parked${lastError && `: ${lastError}`}`) };
  if (state === 'finished') return { state: 'failed', error: error('erased, skipped, or acknowledged elsewhere') };
  return undefined;
}

function openState({ phase }: RunView, job: OwnerJob | undefined): RunState {
  if (job === undefined) return phase === 'waiting' ? 'waiting' : 'queued';
  if (job.state === 'scheduled') return 'waiting';
  return job.state === 'running' ? 'running' : 'queued';
}

/** Without `read`, the values are plain JSON. */
export function describeRun({ view, state, outcome }: InspectedRun, read: ValueReader = ({ value }) => value): RunInfo {
  const { record } = view;
  const waitingFor = state === 'waiting' ? (record.waitingFor ?? []) : [];
  const awaited = new Set(waitingFor);
  const handled = handledSignals(record.steps);
  const wakes = record.steps.flatMap(({ name, wakeMs }) => (awaited.has(name) ? (wakeMs ?? []) : []));
  const wakeMs = record.notBeforeMs ?? (wakes.length > 0 ? Math.min(...wakes) : undefined);
  const isInAttempt = state === 'running' || (record.startedMs !== undefined && record.notBeforeMs === undefined);
  return {
    task: view.task,
    id: view.id,
    state,
    input: read({ value: record.input, accepted: record.accepted }, 'input'),
    output: outcome?.state === 'succeeded' ? read(outputOf(outcome), 'output') : undefined,
    error: outcome?.error,
    tenant: tagValue(record.tags, TAGS.tenant),
    priority: Number(tagValue(record.tags, TAGS.priority) ?? 0),
    tags: record.tags.filter(isOwnTag),
    parent: record.parent && { task: record.parent.task, id: record.parent.id },
    createdAt: new Date(record.createdMs),
    startedAt: dateOf(record.startedMs),
    endedAt: dateOf(record.endedMs ?? view.cancel?.atMs),
    wakeAt: state === 'waiting' ? dateOf(wakeMs) : undefined,
    waitingFor,
    restarts: record.restarts ?? 0,
    attempts: (record.failures ?? 0) + (isInAttempt && record.outcome?.state !== 'failed' ? 1 : 0),
    errors: describeErrors(record),
    progress: record.progress,
    steps: record.steps.map((step) => describeStep(step, view, read)),
    signals: record.signals.map(knownSignal).map((signal) => {
      const { name, id, atMs } = signal;
      const address = signalAddress(name, keyOfSignal(signal));
      const error = handled.get(address);
      const isRead = handled.has(address) && error === undefined;
      return { name, id, value: read(signal, { signal: name }), at: new Date(atMs), isRead, error };
    }),
  };
}

function describeErrors({ errors = [] }: Attempts): RunInfo['errors'] {
  return errors.map(({ atMs, ...error }) => ({ ...error, at: new Date(atMs) }));
}

function describeStep(step: StepRecord, view: RunView, read: ValueReader): StepInfo {
  const { name, kind, error, children } = step;
  const outcome = error === undefined ? 'succeeded' : 'failed';
  const signal = kind === 'waitFor' ? signalNameOf(step) : undefined;
  // A wait records only which signal it has taken.
  const taken = signal !== undefined && step.value !== undefined && signalKeyed(view, signal, step.value);
  return {
    name,
    kind,
    signal,
    state: hasEnded(step) ? outcome : 'open',
    startedAt: new Date(step.startedMs),
    endedAt: dateOf(step.endedMs),
    wakeAt: dateOf(step.wakeMs),
    result: taken ? read(taken, { signal: taken.name }) : read(signal === undefined ? step : {}),
    failures: step.failures ?? 0,
    error,
    errors: describeErrors(step),
    children: children && {
      task: children.task,
      ids: children.results.flatMap((result, at) => (result || at < children.started ? childId(children, at) : [])),
      succeeded: children.results.filter((result) => result !== null).length,
    },
  };
}

function dateOf(ms: number | undefined): Date | undefined {
  return ms === undefined ? undefined : new Date(ms);
}
