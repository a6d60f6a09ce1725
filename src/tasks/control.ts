/** Signals, cancels and retries a run. Each appends one event, on the condition that the run has not changed. */
import { FlotillaError, hasCode, invalidArgument } from '../base/index.ts';
import { type InspectedRun, inspectRun, type RunState, runNotFound } from './describe.ts';
import { hasRoom, type RunView } from './fold.ts';
import { queueTags, type RunName, runNamespace, TASK_LIMITS } from './layout.ts';
import { openChildren, type RunRecord, type Signal, type StepRecord, tooLarge, waitOf } from './record.ts';
import { anyRecord, type NewRunEvent, type RunFilter, type RunStore, runEvent } from './store.ts';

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
  decide: (run: InspectedRun) => Decision<Result>,
): Promise<Result> {
  for (;;) {
    const run = await inspectRun(store, name);
    if (run === undefined) throw runNotFound(name);
    const { result, event, conflicts = [] } = decide(run);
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

/** Resolves with false if the run has ended, or its wait has a signal or has timed out. `value` must be JSON. */
export async function signalRun(store: RunStore, run: RunName, name: string, value: unknown): Promise<boolean> {
  const sent = await change(store, run, ({ view, outcome, basis }) => {
    checkStepName(name);
    const { signals, tags } = view.record;
    const wait = waitOf(view.record, name);
    const deadlineMs = wait?.wakeMs;
    const isOver = wait?.order !== undefined || (deadlineMs !== undefined && deadlineMs <= view.recordMs);
    if (outcome !== undefined || isOver || signals.some(([known]) => known === name)) return { result: undefined };
    if (!hasRoom(view, [name, view.recordMs, value]))
      throw new FlotillaError('LIMIT_REACHED', tooLarge('the signal').message);
    return {
      result: { deadlineMs, startAfter: basis.endId },
      event: runEvent(run, 'signal', { name, value, deadlineMs: deadlineMs ?? null } satisfies Signal, tags),
      conflicts: [deadlineMs === undefined ? anyRecord(run) : anyRecord(run, 'step')],
    };
  });
  if (sent?.deadlineMs === undefined) return sent !== undefined;
  // If no worker runs, only the signal's own timestamp shows that the wait has timed out.
  const query = { glob: [runNamespace(run)], types: ['signal'], startAfter: sent.startAfter, limit: 1 };
  const { events } = await store.read(query).catch((cause: unknown) => {
    throw new FlotillaError('OUTCOME_UNKNOWN', 'the signal is stored, but may have missed its timeout', { cause });
  });
  return events.every(({ timestamp }) => timestamp.getTime() < Number(sent.deadlineMs));
}

/** Resolves with `cancelled`, or with the state in which the run had already ended. */
export function cancelRun(store: RunStore, run: RunName): Promise<RunState> {
  return change<RunState>(store, run, ({ view, outcome }) =>
    outcome === undefined
      ? { result: 'cancelled', event: runEvent(run, 'cancel', undefined, queueTags(view.record.tags)) }
      : { result: outcome.state },
  );
}

/** The new record goes into a `wait` without a delay, which owns the run like any other. */
export function retryRun(store: RunStore, run: RunName, restart: boolean): Promise<void> {
  return change(store, run, ({ view, state, outcome, basis }) => {
    if (state !== 'failed' && state !== 'cancelled') throw cannotRetry(run, `it is ${state}`);
    const { record } = view;
    if (record.outcome?.isTruncated) throw cannotRetry(run, 'its record was too large to keep; start a new run');
    const repeated = restart ? [] : withoutFailures(view, outcome?.error?.step);
    const timerId = view.phase === 'waiting' ? view.ownerId : record.leftovers?.timerId;
    const retried: RunRecord = {
      ...record,
      ...(restart && { restarts: (record.restarts ?? 0) + 1, signals: [] }),
      ...(restart && { progress: undefined, waits: undefined, threwAfter: undefined }),
      outcome: undefined,
      endedMs: undefined,
      failures: undefined,
      fruitfulAttempt: undefined,
      notBeforeMs: undefined,
      waitingFor: undefined,
      steps: repeated,
      readThrough: basis.endId,
      // An `end` has cancelled the timer and the children. Without one, the next worker must.
      leftovers: view.phase === 'ended' ? undefined : { timerId, children: openChildren(record) },
    };
    return {
      result: undefined,
      event: runEvent(run, 'wait', retried, record.tags),
      conflicts: [anyRecord(run, 'step')],
    };
  });
}

function cannotRetry({ task, id }: RunName, why: string): FlotillaError {
  return new FlotillaError('CONDITION_FAILED', `run ${JSON.stringify(id)} of task "${task}" cannot be retried: ${why}`);
}

/**
 * Opens the failed steps again, except those that the handler has caught and continued after: a replay must take the
 * same path. `culprit` is the step whose failure ended the run, if that is known.
 */
function withoutFailures(view: RunView, culprit: string | undefined): StepRecord[] {
  const { steps, outcome } = view.record;
  const isFinal = ({ stepsAtFailure }: StepRecord): boolean => stepsAtFailure === steps.length;
  const failed = steps.filter(({ stepsAtFailure }) => stepsAtFailure !== undefined);
  const cause =
    failed.find(({ name }) => name === culprit) ?? (outcome?.state === 'failed' ? failed.at(-1) : undefined);
  if (cause !== undefined && !isFinal(cause)) {
    const later = steps[cause.stepsAtFailure ?? 0]?.name;
    const why = `step "${later}" started after "${cause.name}" had failed, and may have undone earlier steps`;
    throw cannotRetry(view, `${why}; retry with restart, which repeats all steps`);
  }
  return steps.map((step) => {
    if (step.order !== undefined && !isFinal(step)) return step;
    const { name, kind, startedMs, wakeMs, children } = step;
    const again = children && { ...children, round: children.round + 1, started: 0, failure: undefined };
    return { name, kind, startedMs, wakeMs: kind === 'run' ? undefined : wakeMs, children: again };
  });
}
