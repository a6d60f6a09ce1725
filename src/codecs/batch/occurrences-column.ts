import { viewOf } from '../../base/index.ts';
import { isOccurrenceTime, type NewEvent } from '../../event/index.ts';
import { type BodyCursor, malformed } from './body-cursor.ts';

/*
 * A body with occurrence times has these elements after the two of the tags, which are nil if no event has any:
 *
 *     12  occurrence times  bin, a float64 per event: Unix milliseconds, or infinity for none
 *     13  reserved          nil. It keeps the number of elements odd only for bodies with delivery times.
 */
const TIME_BYTES = 8;
const NONE = Number.POSITIVE_INFINITY;

export interface OccurrencesColumn {
  readonly times: DataView;
}

export function encodeOccurrences(events: readonly NewEvent[]): unknown[] {
  const column = Buffer.allocUnsafe(events.length * TIME_BYTES);
  const view = viewOf(column);
  // Adding 0 turns -0 into 0, which keeps the encoding canonical.
  for (let at = 0; at < events.length; at++)
    view.setFloat64(at * TIME_BYTES, (events[at]?.occurredAt ?? NONE) + 0, true);
  return [column, null];
}

/** If the body has no tags, the cursor is at their two nils. */
export function readOccurrences(cursor: BodyCursor, count: number, isTagged: boolean): OccurrencesColumn {
  if (!isTagged && !(cursor.skipNil() && cursor.skipNil())) throw malformed('it has only one of the tag columns');
  const times = viewOf(cursor.binary('occurrence times'));
  if (times.byteLength !== count * TIME_BYTES)
    throw malformed(`occurrence times: ${times.byteLength} bytes for ${count} events`);
  if (!cursor.skipNil()) throw malformed('its reserved column is not nil');
  let isEmpty = true;
  for (let at = 0; at < count; at++) {
    const timeMs = times.getFloat64(at * TIME_BYTES, true);
    if (timeMs === NONE) continue;
    if (!isOccurrenceTime(timeMs) || Object.is(timeMs, -0))
      throw malformed(`the occurrence time of event ${at} is not a whole millisecond in the years 1 to 9999`);
    isEmpty = false;
  }
  if (isEmpty) throw malformed('the column of occurrence times is present but empty');
  return { times };
}

export function occurrenceAt({ times }: OccurrencesColumn, position: number): number | undefined {
  const timeMs = times.getFloat64(position * TIME_BYTES, true);
  return timeMs === NONE ? undefined : timeMs;
}
