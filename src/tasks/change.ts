/** Changes a run from outside its worker: it appends on the condition that the run is still as it was read. */
import { hasCode } from '../base/index.ts';
import { baseTag, newBase, shortRecordOf } from './base.ts';
import { type InspectedRun, inspectRun } from './describe.ts';
import { withMarker } from './extended-form.ts';
import { MESSAGE_TYPES, type RunName, runNamespace, TASK_LIMITS } from './layout.ts';
import { jsonBytes, type RunRecord } from './record.ts';
import { type NewRunEvent, runEvent } from './run-events.ts';
import { anyRecord, type Basis, ifRemoved, type LoadedRun, type RunFilter, type RunStore } from './store.ts';

export interface Decision<Result> {
  readonly result: Result;
  /** Without this, nothing is appended. */
  readonly write?: Write;
}

interface Write {
  /** Only the last one changes the run. */
  readonly batches: readonly (readonly NewRunEvent[])[];
  /** The events after the basis that would change the decision. */
  readonly conflicts: readonly RunFilter[];
  readonly basis: Basis;
}

export async function changeRun<Result>(
  store: RunStore,
  name: RunName,
  decide: (run: InspectedRun | undefined) => Decision<Result> | Promise<Decision<Result>>,
): Promise<Result> {
  for (;;) {
    // Retention can overtake a read of the decision.
    const decision = await Promise.try(decide, await inspectRun(store, name)).catch(ifRemoved(() => undefined));
    if (decision === undefined) continue;
    const { result, write } = decision;
    try {
      if (write !== undefined)
        for (const batch of write.batches) await store.append(batch, write.conflicts, write.basis);
      return result;
    } catch (error) {
      if (!hasCode(error, 'CONDITION_FAILED') && !hasCode(error, 'POSITION_REMOVED')) throw error;
    }
  }
}

export function ownEvents(run: RunName, types: readonly string[]): RunFilter {
  return { glob: [runNamespace(run)], types };
}

/**
 * The new record goes into a `wait` without a delay, which owns the run like any other. A large one gets a new base,
 * because the old one may be about to expire.
 */
export function reopening({ view, basis }: LoadedRun, record: RunRecord, ...others: NewRunEvent[]): Write {
  const conflicts = [anyRecord(view, 'step', 'cancel', 'signal')];
  if (jsonBytes(record) <= TASK_LIMITS.valueBytes)
    return { batches: [[runEvent(view, 'wait', withMarker(record), record.tags), ...others]], conflicts, basis };
  const [base, parts] = newBase(view, record, basis.endId);
  const wait = runEvent(view, 'wait', shortRecordOf(record, base), [...record.tags, baseTag(base)]);
  return { batches: [...parts, [wait, ...others]], conflicts: [...conflicts, ownEvents(view, MESSAGE_TYPES)], basis };
}
