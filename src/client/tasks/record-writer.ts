/** Chooses the form in which a record is stored: whole, or short with a base. See src/tasks/base.ts. */
import { FlotillaError } from '../../base/index.ts';
import {
  adoptBase,
  type Base,
  baseTag,
  jsonBytes,
  MESSAGE_TYPES,
  newBase,
  type RunRecord,
  shortRecordOf,
  TASK_LIMITS,
  WHOLE_WAIT_BYTES,
  withMarker,
} from '../../tasks/index.ts';
import type { Claim, StoredForm } from './claim.ts';

/** A base is replaced once a reader gets this many times the record's size, so that reads stay linear. */
const READ_FACTOR = 4;

/** May first append a base. Returns undefined if a message has arrived, which the machine must consider first. */
export async function storedFormOf(
  claim: Claim,
  record: RunRecord,
  type: 'began' | 'wait' | 'end',
): Promise<StoredForm | undefined> {
  const { view } = claim;
  const isContinued = record.restarts === view.record.restarts && !record.outcome?.isTruncated;
  let base = isContinued ? view.base : undefined;
  if (base === undefined) {
    const whole = { record: withMarker(record), tags: record.tags, following: [] };
    const bytes = jsonBytes(record);
    if (bytes <= (type === 'wait' && isContinued ? WHOLE_WAIT_BYTES : TASK_LIMITS.valueBytes)) return whole;
    if (!(await claim.client.keepsRunBases())) {
      // Without steps, waiting would repeat the handler's work. The node refuses the record, which fails the run.
      if (bytes <= TASK_LIMITS.valueBytes || record.steps.length === 0) return whole;
      throw new FlotillaError('UPGRADE_NEEDED', `run ${view.id} is too large to continue until all nodes have 0.10.0`);
    }
  } else if (record.input !== view.record.input || record.accepted !== view.record.accepted) base = undefined;
  else if (type !== 'began' && (await isStale(claim, type))) base = undefined;
  // The steps of a continued run go into the base only once they are stored, because this write may not succeed.
  const content = isContinued ? { ...record, steps: view.record.steps } : record;
  base ??= await appendBase(claim, content, isContinued);
  if (base === undefined) return undefined;
  const steps = record.steps.filter((step, at) => step !== content.steps[at]);
  const following = steps.length > 0 ? [claim.event('step', { steps })] : [];
  return { record: shortRecordOf(record, base), tags: [...record.tags, baseTag(base)], following };
}

/** A base keeps retention from deleting any later event, so it must not outlast a timer. */
async function isStale(claim: Claim, type: 'wait' | 'end'): Promise<boolean> {
  const { baseMs, readBytes, bytes } = claim.view;
  if (type === 'wait' && readBytes >= READ_FACTOR * Math.max(bytes, WHOLE_WAIT_BYTES)) return true;
  return claim.reachedMs - baseMs >= (await claim.longestTimerMs());
}

async function appendBase(claim: Claim, content: RunRecord, isContinued: boolean): Promise<Base | undefined> {
  const { view } = claim;
  // Readers begin at the position of this read.
  if (await claim.refresh()) return undefined;
  const [base, [first = [], ...batches]] = newBase(view, content, view.seenThrough);
  if (!(await claim.append(first, [claim.filter(MESSAGE_TYPES)]))) return undefined;
  for (const batch of batches) if (!(await claim.append(batch))) return undefined;
  if (isContinued) adoptBase(view, base);
  return base;
}
