/** The ways in which a job gives up its run: to a timer, to a new job that starts it again, or for good. */
import { hasCode } from '../../base/index.ts';
import {
  type ChildReport,
  isExtended,
  isOwnTag,
  MESSAGE_TYPES,
  type NewRunEvent,
  type Outcome,
  openChildren,
  type RunName,
  type RunRecord,
  runEvent,
  TAGS,
  type Wait,
} from '../../tasks/index.ts';
import type { Claim, StoredForm } from './claim.ts';
import { storedFormOf } from './record-writer.ts';
import { failureOfChild } from './recorded-errors.ts';
import { watchEvent } from './watch.ts';

/** A refused timer is halved down to this. */
const TIMER_MS_MIN = 100;

/** Returns false if a message has arrived, which the machine must consider first. */
export async function wait(
  claim: Claim,
  { record, nowMs, untilMs, watched }: Wait,
  longestMs: number,
): Promise<boolean> {
  const form = await storedFormOf(claim, record, 'wait');
  if (form === undefined) return false;
  const ignoresFailures = 'base' in form.record || isExtended(record);
  for (let delayMs = Math.max(1, Math.min(untilMs - nowMs, longestMs)); ; delayMs = Math.ceil(delayMs / 2)) {
    const timer = { ...runEvent(claim.view, 'wait', form.record, form.tags), deliverAt: nowMs + delayMs };
    const watch = watched && watchEvent(claim, { ids: watched, delayMs, ignoresFailures });
    const events = [timer, ...form.following, ...(watch ? [watch] : [])];
    try {
      return (await claim.respond(events, [claim.filter(MESSAGE_TYPES)])) !== undefined;
    } catch (error) {
      // The stream's max-age limits a delay, and may be lower than this worker knows.
      if (!hasCode(error, 'INVALID_ARGUMENT') || delayMs <= TIMER_MS_MIN) throw error;
    }
  }
}

/** The same batch cancels the run's open children, and reports to its parent. Returns false like {@link wait}. */
export async function end(claim: Claim, record: RunRecord): Promise<boolean> {
  const { view } = claim;
  const { parent, tags, outcome } = record;
  const form = await storedFormOf(claim, record, 'end');
  if (form === undefined) return false;
  const events = [endEvent(view, form), ...form.following];
  if (parent !== undefined && outcome !== undefined)
    events.push(runEvent(parent, 'child', reportOf(view, outcome), [...tags.filter(isOwnTag), ...parent.tags]));
  const unless = outcome?.state === 'succeeded' ? [claim.filter(['signal'])] : [];
  return (await claim.respond([...events, ...farewellOfChildren(claim)], unless)) !== undefined;
}

/** Like {@link end}, but the record goes into a `wait` without a delay, which owns the run like any other. */
export async function restart(claim: Claim, record: RunRecord): Promise<boolean> {
  const form = await storedFormOf(claim, record, 'wait');
  if (form === undefined) return false;
  const events = [runEvent(claim.view, 'wait', form.record, form.tags), ...farewellOfChildren(claim)];
  return (await claim.respond(events, [claim.filter(['signal'])])) !== undefined;
}

/** Stores the `end` of the view again. Returns false like {@link wait}. */
export async function repeatEnd(claim: Claim): Promise<boolean> {
  const { view } = claim;
  const form = await storedFormOf(claim, { ...view.record, readThrough: view.seenThrough }, 'end');
  return form !== undefined && (await claim.respond([endEvent(view, form)])) !== undefined;
}

function farewellOfChildren(claim: Claim): NewRunEvent[] {
  const children = openChildren(claim.view.record);
  return children.length > 0 ? [...cancelEvents(children), watchEvent(claim, {})] : [];
}

function endEvent(run: RunName, { record, tags }: StoredForm): NewRunEvent {
  return runEvent(run, 'end', record, [...tags, `${TAGS.ended}${run.task}/${record.outcome?.state}`]);
}

export function cancelEvents(runs: readonly RunName[]): NewRunEvent[] {
  return runs.map((run) => runEvent(run, 'cancel', undefined, []));
}

export function reportOf(child: RunName, outcome: Outcome): ChildReport {
  const { output, types, accepted } = outcome;
  return { id: child.id, output, types, accepted, error: failureOfChild(child, outcome) };
}
