import { FlotillaError } from '../../base/index.js';
import { filterToProto } from '../../codecs/index.js';
import type { ClientContext } from '../connection/client-context.js';
import { readEach } from '../connection/resumable-read.js';
import type { Event } from '../read/event.js';
import { EventRead } from '../read/event-read.js';
import { requestForAll } from '../read/read-options.js';
import type { Receipt } from './receipt.js';

/** Reads the events of a receipt. Returns undefined if any was erased or removed, or the caller may not read it. */
export async function eventsOfReceipt(
  context: ClientContext,
  { id, lastId, count }: Receipt,
  signal: AbortSignal | undefined,
): Promise<Event[] | undefined> {
  const request = { ...requestForAll(context.stream, filterToProto({}), 'confirmed'), startAt: id, endAt: lastId };
  let events: Event[] = [];
  try {
    await readEach(context, new EventRead(context, { signal }, request), (batch) => {
      events = events.concat(batch);
    });
  } catch (error) {
    const isUnreadable = error instanceof FlotillaError && /^(PERMISSION_DENIED|POSITION_REMOVED)$/.test(error.code);
    if (!isUnreadable) throw error;
  }
  return events.length === count ? events : undefined;
}
