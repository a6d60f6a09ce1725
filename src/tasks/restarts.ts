/** The records with which a run begins again under its id. Its steps get new idempotency keys. */
import type { RunRecord, StartInput } from './record.ts';
import { unreadSignals } from './signals.ts';

export function restartedRecord(record: RunRecord, start: StartInput, signals: RunRecord['signals']): RunRecord {
  const { startId, tags, parent, traceparent, createdMs, startedMs, restarts = 0, readThrough } = record;
  const kept = { startId, tags, parent, traceparent, createdMs, startedMs, readThrough };
  return { ...kept, input: start.input, isValidated: start.isValidated, restarts: restarts + 1, steps: [], signals };
}

/** A spare signal only stood in for an invalid one, and would be a second answer to the next wait. */
export function signalsToKeep(record: RunRecord): RunRecord['signals'] {
  return unreadSignals(record).filter(([, , , marks]) => marks?.spareId === undefined);
}

/**
 * If a handler has returned without taking a signal that was sent with `start`, the run starts again. Each signal does
 * that only once, because the handler may never take it.
 */
export function restartForSignal(record: RunRecord): RunRecord | undefined {
  const signals = signalsToKeep(record);
  const at = signals.findIndex(([, , , marks]) => marks?.start !== undefined);
  const [name = '', atMs = 0, value, { start, ...marks } = {}] = signals[at] ?? [];
  return start && restartedRecord(record, start, signals.with(at, [name, atMs, value, marks]));
}
