/** Signals, cancels and retries a run. Each appends one event, on the condition that the run has not changed. */
import { FlotillaError, hasCode, invalidArgument } from '../base/index.ts';
import { childrenNamed, openChildren, unfinishedIndexes } from './children.ts';
import { type InspectedRun, inspectRun, type RunState, runNotFound } from './describe.ts';
import { withMarker } from './extended-form.ts';
import { hasRoom, type RunEvent, type RunView, stepNamed, workerData } from './fold.ts';
import { queueTags, type RunName, runNamespace, TASK_LIMITS } from './layout.ts';
import {
  hasEnded,
  type RunRecord,
  type Signal,
  type StepChanges,
  type StepRecord,
  type StoredValue,
  signalOf,
  tooLarge,
} from './record.ts';
import { anyRecord, inBatches, type NewRunEvent, type RunFilter, type RunStore, runEvent } from './store.ts';

interface Decision<Result> {
  readonly result: Result;
  /** Without an event, nothing is appended. */
  readonly event?: NewRunEvent;
  /** The events that would change the decision, besides the run's end, a cancellation and a signal. */
  readonly conflicts?: readonly RunFilter[];
}

async function change<Result>(
  store: RunStore,
  name: RunName,
  decide: (run: InspectedRun) => Decision<Result> | Promise<Decision<Result>>,
): Promise<Result> {
  for (;;) {
    const run = await inspectRun(store, name);
    if (run === undefined) throw runNotFound(name);
    const { result, event, conflicts = [] } = await decide(run);
    const expectNone = [{ glob: [runNamespace(name)], types: ['end', 'cancel', 'signal'] }, ...conflicts];
    try {
      if (event !== undefined) await store.append([event], expectNone, run.basis);
      return result;
    } catch (error) {
      if (!hasCode(error, 'CONDITION_FAILED') && !hasCode(error, 'POSITION_REMOVED')) throw error;
    }
  }
}

export function checkStepName(name: unknown): void {
  if (typeof name !== 'string' || name === '' || name.length > TASK_LIMITS.stepNameLength)
    throw invalidArgument(`name: must be text of 1 to ${TASK_LIMITS.stepNameLength} characters`);
}

/** Resolves with false if the run has ended, or its wait has a signal or has timed out. */
export async function signalRun(store: RunStore, run: RunName, name: string, value: StoredValue): Promise<boolean> {
  const sent = await change(store, run, ({ view, outcome, basis }) => {
    checkStepName(name);
    const step = stepNamed(view, name);
    const wait = step?.kind === 'waitFor' ? step : undefined;
    const deadlineMs = wait?.wakeMs;
    const isOver = (wait !== undefined && hasEnded(wait)) || (deadlineMs !== undefined && deadlineMs <= view.recordMs);
    if (outcome !== undefined || isOver || signalOf(view.record, name) !== undefined) return { result: undefined };
    if (!hasRoom(view, [name, view.recordMs, value]))
      throw new FlotillaError('LIMIT_REACHED', tooLarge('the signal').message);
    const signal: Signal = { name, ...value, deadlineMs: deadlineMs ?? null };
    return {
      result: { deadlineMs, startAfter: basis.endId },
      event: runEvent(run, 'signal', signal, view.record.tags),
      conflicts: [anyRecord(run)],
    };
  });
  if (sent === undefined) return false;
  // A step can have recorded the timeout since the read. If steps were conflicts, a busy run would starve its senders.
  const query = { glob: [runNamespace(run)], types: ['step', 'signal'], startAfter: sent.startAfter };
  const { events } = await store.read(query).catch((cause: unknown) => {
    throw new FlotillaError('OUTCOME_UNKNOWN', 'the signal is stored, but may have missed its timeout', { cause });
  });
  for (const event of events) {
    // If no worker runs, only the signal's own timestamp shows that the wait has timed out.
    if (event.type === 'signal') return event.timestamp.getTime() < (sent.deadlineMs ?? Number.POSITIVE_INFINITY);
    if (endsWait(event, name)) return false;
  }
  return true;
}

function endsWait(event: RunEvent, name: string): boolean {
  const { steps = [] } = workerData<StepChanges>(event, 'steps') ?? {};
  return steps.some((step) => step.name === name && step.kind === 'waitFor' && hasEnded(step));
}

/** Resolves with `cancelled`, or with the state in which the run had already ended. */
export function cancelRun(store: RunStore, run: RunName): Promise<RunState> {
  return change<RunState>(store, run, ({ view, outcome }) =>
    outcome === undefined
      ? { result: 'cancelled', event: runEvent(run, 'cancel', undefined, queueTags(view.record.tags)) }
      : { result: outcome.state },
  );
}

/**
 * `restart` repeats all steps. `continue` keeps those that have succeeded. So does `retry`, which is refused if a later
 * step may have undone them.
 */
export type RetryMode = 'retry' | 'continue' | 'restart';

export function retryModeOf(restart: boolean | undefined): RetryMode {
  if (restart === undefined) return 'retry';
  return restart ? 'restart' : 'continue';
}

/** The new record goes into a `wait` without a delay, which owns the run like any other. */
export function retryRun(store: RunStore, run: RunName, mode: RetryMode): Promise<void> {
  return change(store, run, async (inspected) => {
    const { view, state } = inspected;
    if (state !== 'failed' && state !== 'cancelled') throw cannotRetry(run, `it is ${state}`);
    const obstacle = await findObstacle(store, inspected, mode);
    if (obstacle !== undefined) throw cannotRetry(run, obstacle);
    return {
      result: undefined,
      event: runEvent(run, 'wait', withMarker(retriedRecord(inspected, mode)), view.record.tags),
      conflicts: [anyRecord(run, 'step')],
    };
  });
}

function describeName({ task, id }: RunName): string {
  return `run ${JSON.stringify(id)} of task "${task}"`;
}

function cannotRetry(run: RunName, why: string): FlotillaError {
  return new FlotillaError('CONDITION_FAILED', `${describeName(run)} cannot be retried: ${why}`);
}

/** Says why a run that has ended cannot be retried. Its children are retried with it, so their obstacles count too. */
async function findObstacle(store: RunStore, run: InspectedRun, mode: RetryMode): Promise<string | undefined> {
  const { steps, outcome } = run.view.record;
  if (outcome?.isTruncated) return 'its record was too large to keep; start a new run';
  if (mode === 'restart') return undefined;
  const cause = causeOf(run);
  const later = steps[cause?.stepsAtFailure ?? steps.length];
  if (mode === 'retry' && later !== undefined)
    return (
      `step "${later.name}" started after "${cause?.name}" had failed, and may have undone earlier steps; ` +
      'retry with restart: true (--restart) to repeat all steps, or with restart: false (--no-restart) to keep them'
    );
  const children = reopenedSteps(run, mode).flatMap(({ children: each }) =>
    each?.reopen === undefined ? [] : childrenNamed(each, unfinishedIndexes(each)),
  );
  for await (const obstacles of inBatches(children, (child) => findObstacleOfChild(store, child, mode))) {
    const obstacle = obstacles.find((each) => each !== undefined);
    if (obstacle !== undefined) return obstacle;
  }
  return undefined;
}

/** A child that the caller may not read is left to the parent's worker, whose own retry of it is refused alike. */
async function findObstacleOfChild(store: RunStore, name: RunName, mode: RetryMode): Promise<string | undefined> {
  const child = await inspectRun(store, name).catch((error: unknown) => {
    if (!hasCode(error, 'PERMISSION_DENIED')) throw error;
  });
  if (child?.outcome === undefined || child.state === 'succeeded') return undefined;
  const obstacle = await findObstacle(store, child, mode);
  return obstacle && `in its child, ${describeName(name)}, ${obstacle}`;
}

/** The step whose failure has ended the run, if any. */
function causeOf({ view, outcome }: InspectedRun): StepRecord | undefined {
  const failed = view.record.steps.filter(({ stepsAtFailure }) => stepsAtFailure !== undefined);
  const named = failed.find(({ name }) => name === outcome?.error?.step);
  return named ?? (view.record.outcome?.state === 'failed' ? failed.at(-1) : undefined);
}

/**
 * Opens the failed steps again, except those that the handler had caught and continued after before the failure that
 * ended it: a replay must take the same path.
 */
function reopenedSteps(run: InspectedRun, mode: 'retry' | 'continue'): StepRecord[] {
  const { steps } = run.view.record;
  const since = causeOf(run)?.stepsAtFailure ?? steps.length;
  return steps.map((step) => {
    if (hasEnded(step) && (step.stepsAtFailure ?? 0) < since) return step;
    const { name, kind, startedMs, wakeMs, children } = step;
    const reopen = children !== undefined && children.started > 0 ? mode : undefined;
    const again = children && { ...children, failure: undefined, failed: undefined, reopen };
    return { name, kind, startedMs, wakeMs: kind === 'run' ? undefined : wakeMs, children: again };
  });
}

function retriedRecord(run: InspectedRun, mode: RetryMode): RunRecord {
  const { view, basis } = run;
  const { record } = view;
  const fresh = { signals: [], progress: undefined, reports: undefined, waits: undefined };
  return {
    ...record,
    threwAfter: mode === 'retry' ? record.threwAfter : undefined,
    ...(mode === 'restart' && { restarts: (record.restarts ?? 0) + 1, ...fresh }),
    steps: mode === 'restart' ? [] : reopenedSteps(run, mode),
    outcome: undefined,
    endedMs: undefined,
    failures: undefined,
    deferrals: undefined,
    refusedMs: undefined,
    notBeforeMs: undefined,
    waitingFor: undefined,
    readThrough: basis.endId,
    leftovers: leftoversOf(view, mode),
  };
}

/** An `end` has cancelled the timer and the children. Without one, the children continue unless the run restarts. */
function leftoversOf({ phase, ownerId, record }: RunView, mode: RetryMode): RunRecord['leftovers'] {
  if (phase === 'ended') return undefined;
  const timerId = phase === 'waiting' ? ownerId : record.leftovers?.timerId;
  return { timerId, children: mode === 'restart' ? openChildren(record) : record.leftovers?.children };
}
