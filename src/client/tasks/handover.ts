/** The two ways in which a job gives up its run: to a timer with `wait`, or for good with `end`. */
import { hasCode } from '../../base/index.ts';
import {
  type ChildReport,
  hasMarker,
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
import type { Claim } from './claim.ts';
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
  for (let delayMs = Math.max(1, Math.min(untilMs - nowMs, longestMs)); ; delayMs = Math.ceil(delayMs / 2)) {
    const timer = { ...claim.event('wait', record), deliverAt: nowMs + delayMs };
    const watch = watched && watchEvent(claim, { ids: watched, delayMs, ignoresFailures: hasMarker(record) });
    try {
      return (await claim.respond(watch ? [timer, watch] : [timer], [claim.filter(MESSAGE_TYPES)])) !== undefined;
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
  const children = openChildren(view.record);
  const events = [endEvent(view, record)];
  if (parent !== undefined && outcome !== undefined)
    events.push(runEvent(parent, 'child', reportOf(view, outcome), [...tags.filter(isOwnTag), ...parent.tags]));
  const others = children.length > 0 ? [...cancelEvents(children), watchEvent(claim, {})] : [];
  return (await claim.respond([...events, ...others])) !== undefined;
}

export function endEvent(run: RunName, record: RunRecord): NewRunEvent {
  return runEvent(run, 'end', record, [...record.tags, `${TAGS.ended}${run.task}/${record.outcome?.state}`]);
}

export function cancelEvents(runs: readonly RunName[]): NewRunEvent[] {
  return runs.map((run) => runEvent(run, 'cancel', undefined, []));
}

export function reportOf(child: RunName, outcome: Outcome): ChildReport {
  const { output, types, accepted } = outcome;
  return { id: child.id, output, types, accepted, error: failureOfChild(child, outcome) };
}
