import { FlotillaError } from '../../base/index.ts';
import { filterToProto } from '../../codecs/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { readEach } from '../connection/resumable-read.ts';
import type { Event } from '../read/event.ts';
import { EventRead } from '../read/event-read.ts';
import { requestForAll } from '../read/read-options.ts';
import type { Receipt } from './receipt.ts';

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
