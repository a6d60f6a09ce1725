import { type EventId, formatEventId, parseEventId } from '../../event/index.ts';
import type { ReadRequest } from '../../service/index.ts';

/**
 * Returns the id after which a `latest` tail resumes as a plain tail once it has caught up. Resuming after the last
 * event received could return older events that the read left out. Undefined means the start of the stream.
 */
export function caughtUpPosition({ startAfter = '' }: ReadRequest, endId: EventId | undefined): string | undefined {
  const start = startAfter === '' ? undefined : parseEventId(startAfter, 'startAfter');
  const position = (start?.counter ?? 0) > (endId?.counter ?? 0) ? start : endId;
  return position && formatEventId(position);
}
