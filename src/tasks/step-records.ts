/** The record of a step when it starts, and after each of its outcomes. */
import { backoffOf, type RetryPolicy, withFailure } from './attempts.ts';
import type { CalledStep } from './called-steps.ts';
import { fitsChildren } from './handler-path.ts';
import type { StepRecord } from './record.ts';

/** Returns `recorded` itself if the step continues as it is stored. */
export function firstRecordOf(
  { name, request }: CalledStep,
  recorded: StepRecord | undefined,
  nowMs: number,
): StepRecord {
  const wakeMs = 'ms' in request && request.ms !== undefined ? nowMs + request.ms : undefined;
  const signal = request.kind === 'waitFor' ? request.signal : undefined;
  const record = recorded ?? { name, kind: request.kind, signal, startedMs: nowMs, wakeMs };
  if (!('task' in request) || fitsChildren(request, record)) return record;
  const { task, key, count } = request;
  return { ...record, children: { task, key, round: 0, started: 0, results: new Array(count).fill(null) } };
}

/** The state of a run when the outcomes of some steps are recorded together. */
export interface Moment {
  readonly policy: RetryPolicy;
  readonly clusterMs: number;
  /** The number of steps that have started. */
  readonly stepCount: number;
  readonly nextOrder: () => number;
  readonly random: () => number;
}

/** The step must have `returned`, or be `idle` with nothing left to wait for. It then ends, or begins a backoff. */
export function recordAfter(step: CalledStep, record: StepRecord, moment: Moment): StepRecord {
  const { state, request, result, signalKey } = step;
  const { clusterMs, policy } = moment;
  const ended = (outcome: Partial<StepRecord>): StepRecord => ({
    ...record,
    wakeMs: undefined,
    error: undefined,
    errors: undefined,
    ...outcome,
    stepsAtFailure: outcome.error && moment.stepCount,
    endedMs: clusterMs,
    order: moment.nextOrder(),
  });
  if (state !== 'returned' || result === undefined) return ended({ value: signalKey, error: record.children?.failure });
  if (result.kind === 'value') return ended({ value: result.value.value, types: result.value.types });
  const attempts = ('attempts' in request ? request.attempts : undefined) ?? policy.attempts;
  const delayMs = backoffOf(record, result, { ...policy, attempts }, moment.random());
  // Only the last error keeps its stack, because a run can have many steps.
  const counted = withFailure(record, { ...result, error: { ...result.error, stack: undefined } }, clusterMs);
  const failed = { ...counted, error: result.error };
  return delayMs === undefined ? ended(failed) : { ...record, ...failed, wakeMs: clusterMs + delayMs };
}
