/** The records with which a run begins again under its id. Its steps get new idempotency keys. */
import { hasEnded, type RunRecord, type StartInput } from './record.ts';
import { unreadSignals } from './signals.ts';

export function restartedRecord(record: RunRecord, start: StartInput, signals: RunRecord['signals']): RunRecord {
  const {
    startId,
    tags,
    parent,
    traceparent,
    createdMs,
    startedMs,
    restarts = 0,
    forgottenThrough,
    readThrough,
  } = record;
  const kept = { startId, tags, parent, traceparent, createdMs, startedMs, forgottenThrough, readThrough };
  return { ...kept, input: start.input, isValidated: start.isValidated, restarts: restarts + 1, steps: [], signals };
}

/** A signal without an id is meant for one wait. If that has ended without it, it must not answer the next. */
export function signalsToKeep(record: RunRecord): RunRecord['signals'] {
  const unread = unreadSignals(record);
  if (unread.length === 0) return unread;
  const ended = new Set(record.steps.flatMap((step) => (step.kind === 'waitFor' && hasEnded(step) ? step.name : [])));
  return unread.filter(([name, , , { id, spareId } = {}]) => id !== undefined || (!spareId && !ended.has(name)));
}

/**
 * If a handler has returned without taking a signal that was sent with `start`, the run starts again. Each signal does
 * that only once, because the handler may never take it.
 */
export function restartForSignal(record: RunRecord): RunRecord | undefined {
  const signals = signalsToKeep(record);
  const at = signals.findIndex(([, , , marks]) => marks?.start !== undefined);
  const [name = '', atMs = 0, value, { start, ...marks } = {}] = signals[at] ?? [];
  return (
    start &&
    restartedRecord({ ...record, tags: start.tags ?? record.tags }, start, signals.with(at, [name, atMs, value, marks]))
  );
}
