/** Cancels and retries a run. */
import { FlotillaError, hasCode } from '../base/index.ts';
import { changeRun, ownEvents, reopening } from './change.ts';
import { childrenNamed, openChildren, unfinishedIndexes } from './children.ts';
import { type InspectedRun, inspectRun, type RunState, runNotFound } from './describe.ts';
import type { RunView } from './fold.ts';
import { queueTags, type RunName } from './layout.ts';
import { hasEnded, type RunRecord, type StepRecord } from './record.ts';
import { runEvent } from './run-events.ts';
import { inBatches, type RunStore } from './store.ts';

/** Resolves with `cancelled`, or with the state in which the run had already ended. */
export function cancelRun(store: RunStore, run: RunName): Promise<RunState> {
  return changeRun<RunState>(store, run, (inspected) => {
    if (inspected === undefined) throw runNotFound(run);
    const { view, outcome, basis } = inspected;
    if (outcome !== undefined) return { result: outcome.state };
    const batches = [[runEvent(run, 'cancel', undefined, queueTags(view.record.tags))]];
    return { result: 'cancelled', write: { batches, conflicts: [ownEvents(run, ['end', 'cancel'])], basis } };
  });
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

export function retryRun(store: RunStore, run: RunName, mode: RetryMode, reopenId?: string): Promise<void> {
  return changeRun(store, run, async (inspected) => {
    if (inspected === undefined) throw runNotFound(run);
    const { state, view } = inspected;
    if (reopenId !== undefined && reopenId === view.record.reopenId) return { result: undefined };
    if (state !== 'failed' && state !== 'cancelled') throw cannotRetry(run, `it is ${state}`);
    const obstacle = await findObstacle(store, inspected, mode);
    if (obstacle !== undefined) throw cannotRetry(run, obstacle);
    return {
      result: undefined,
      write: reopening(inspected, { ...retriedRecord(inspected, mode), ...(reopenId && { reopenId }) }),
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
  const { steps, outcome, isDamaged } = run.view.record;
  if (isDamaged) return 'a part of its record was erased; start a new run';
  if (outcome?.isTruncated) return 'its record was too large to keep; start a new run';
  if (mode === 'restart') return undefined;
  const cause = causeOf(run, mode);
  const later = steps[cause?.stepsAtFailure ?? steps.length];
  if (mode === 'retry' && later !== undefined)
    return (
      `step "${later.name}" started after "${cause?.name}" had failed, and may have undone earlier steps; ` +
      'if it has not, retry with restart: false (--no-restart); ' +
      'restart: true (--restart) repeats all steps and children under new idempotency keys'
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

/**
 * The step whose failure has ended the run, if any. If the error names none, it may be the last one that has failed.
 * But if other steps have followed that, the handler may also have recovered from it, so `continue` does not repeat it.
 */
function causeOf({ view, outcome }: InspectedRun, mode: RetryMode): StepRecord | undefined {
  const { steps } = view.record;
  const failed = steps.filter(({ stepsAtFailure }) => stepsAtFailure !== undefined);
  let error = outcome?.error;
  while (error !== undefined && error.step === undefined) error = error.cause;
  const named = failed.find(({ name }) => name === error?.step);
  if (named !== undefined || view.record.outcome?.state !== 'failed' || outcome?.isFault) return named;
  const last = failed.at(-1);
  return mode === 'continue' && last?.stepsAtFailure !== steps.length ? undefined : last;
}

/**
 * Opens the failed steps again, except those that the handler had caught and continued after before the failure that
 * ended it: a replay must take the same path.
 */
function reopenedSteps(run: InspectedRun, mode: 'retry' | 'continue'): StepRecord[] {
  const { steps } = run.view.record;
  const since = causeOf(run, mode)?.stepsAtFailure ?? steps.length;
  return steps.map((step) => {
    if (hasEnded(step) && (step.stepsAtFailure ?? 0) < since) return step;
    const { name, kind, signal, refused, startedMs, wakeMs, children } = step;
    const reopen = children !== undefined && children.started > 0 ? mode : undefined;
    const again = children && { ...children, failure: undefined, failed: undefined, reopen, reopenId: run.basis.endId };
    return { name, kind, signal, refused, startedMs, wakeMs: kind === 'run' ? undefined : wakeMs, children: again };
  });
}

function retriedRecord(run: InspectedRun, mode: RetryMode): RunRecord {
  const { view, basis } = run;
  const { record } = view;
  const fresh = { signals: [], forgottenThrough: basis.endId, progress: undefined, reports: undefined };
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
