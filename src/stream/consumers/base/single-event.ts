/** Looks at one event as a consumer group's feed would, without reading the events before it. */
import { type ConsumerGroup, isIn } from '../../../state-machines/stream/index.js';
import type { GroupFilter, QueuedEvent } from '../../lookup/due-copies.js';
import { type ScannedLog, scanLog } from '../../lookup/log-scan.js';
import { outcomesIn } from './ledger-filter.js';
import { EventSet } from './tally.js';

/** Unlike `EventLookup.get`, this applies a filter as the feed does, which ignores added tags. */
export async function eventAt(log: ScannedLog, filter: GroupFilter, counter: number): Promise<QueuedEvent | undefined> {
  for await (const { events } of scanLog(log, filter, [counter, counter])) if (events.length > 0) return events[0];
  return undefined;
}

/** Whether a selected event awaits its delivery. `state` must have the entries for its counter. */
export function isUnsettled(state: ConsumerGroup, event: QueuedEvent): boolean {
  const { counter } = event.id;
  if (isIn(state.cancelled ?? [], counter) || outcomesIn(state.ledger)(event) !== 'open') return false;
  return EventSet.unsettled(state, counter, counter).has(event);
}
