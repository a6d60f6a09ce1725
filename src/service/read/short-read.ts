import { type EventRows, eventsInRows, fitOnePack, joinRows, packGathered, rowsOf } from '../../codecs/index.ts';
import type { ReadPart, ReadPlan } from './read-request.ts';

/**
 * A read with a lower limit does not use the short path. It usually wants a small part of many matches, so loading them
 * all would be wasteful.
 */
const LIMIT_MIN = 64;

/** Whether a read asks for all matches up to the end of the stream, oldest first, like the load of an aggregate. */
export function mayBeShort(plan: ReadPlan): boolean {
  const { namespaces, items } = plan.filter;
  if (items === undefined && namespaces.prefixes.some(({ length }) => length <= 1)) return false;
  if (plan.tail || plan.backwards || plan.hasWhere || plan.latest !== undefined || plan.end !== undefined) return false;
  // A later page of a list is rarely its last one.
  if (plan.filter.isReused && plan.start !== undefined && Number.isFinite(plan.limit)) return false;
  return plan.limit >= LIMIT_MIN && plan.sinceMs === 0 && !Number.isFinite(plan.untilMs) && !Number.isFinite(plan.last);
}

export function firstRows(rows: EventRows, limit: number): EventRows {
  return rows.count <= limit ? rows : joinRows(rowsOf(rows.bytes).slice(0, limit));
}

/** Converts rows to the cheapest form that the reader accepts. There must be at least one. */
export function partOfRows({ bytes }: EventRows, plan: Pick<ReadPlan, 'rows' | 'packed'>): ReadPart {
  if (plan.rows) return { kind: 'rows', rows: bytes };
  const events = eventsInRows(bytes);
  return plan.packed && fitOnePack(events[0], events.at(-1))
    ? { kind: 'gathered', gathered: [packGathered(events)] }
    : { kind: 'events', events };
}
