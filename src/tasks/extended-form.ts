/**
 * Workers are upgraded separately from the nodes, so one of 0.9.0 can meet a newer record. It would give the handler a
 * string for a `Date`, take an old report of a reopened child for a new one, end a `map()` at its first failure,
 * and drop all but the first signal of a name.
 * A record that has any of these therefore ends with a marker step.
 *
 * Before that worker writes anything, it takes the highest `order` of the steps. The marker's cannot be converted to a
 * number, so the worker throws, and the job goes to another. The readers of 0.9.0 only show the marker as a step.
 */
import { hasEnded, type RunRecord, type StepRecord } from './record.ts';

const MARKER = { name: 'needs a worker of 0.10.0', kind: 'sleep', order: { toString: 0 } } as const;

/** Whether a worker of 0.9.0 would misread this step of the record. */
export function needsMarker(step: StepRecord, record: RunRecord): boolean {
  const { kind, value, signal, types, children } = step;
  if (kind === 'waitFor') return signal !== undefined || typeof value === 'string' || hasNewSignals(record);
  if (children === undefined) return types !== undefined;
  if (children.results.some((result) => result?.[2]?.types !== undefined)) return true;
  return !hasEnded(step) && (children.failure ?? children.reopen ?? children.reopenedThrough) !== undefined;
}

/** Returns the record as it must be stored, which is the same object if it needs no marker. */
export function withMarker(record: RunRecord): RunRecord {
  if (!isExtended(record)) return record;
  return { ...record, steps: [...record.steps, { ...MARKER, startedMs: record.createdMs } as unknown as StepRecord] };
}

export function isExtended(record: RunRecord): boolean {
  return hasNewSignals(record) || record.steps.some((step) => needsMarker(step, record));
}

function hasNewSignals({ signals }: RunRecord): boolean {
  return signals.some(([, , , marks]) => (marks?.types ?? marks?.id) !== undefined);
}

function hasMarker({ steps }: RunRecord): boolean {
  return Array.isArray(steps) && steps.some(isMarker);
}

/** Returns the same object if it has no marker. */
export function withoutMarker(stored: RunRecord): RunRecord {
  return hasMarker(stored) ? { ...stored, steps: stored.steps.filter((step) => !isMarker(step)) } : stored;
}

function isMarker({ order }: StepRecord): boolean {
  return typeof order === 'object';
}
