import { FlotillaError } from '../../base/index.js';
import { eventFromProto, proto } from '../../codecs/index.js';
import { formatEventId, parseEventId } from '../../event/index.js';
import { callNode, withRetry } from '../connection/call-with-retry.js';
import type { ClientContext } from '../connection/client-context.js';
import { type CallOptions, signalOf } from '../connection/signals.js';
import { checkText } from '../options/arguments.js';
import { type Event, plainEvent } from './event.js';

/** Fetches one event, failing over to other nodes if needed. */
export async function getEvent(context: ClientContext, id: string, options: CallOptions): Promise<Event> {
  checkText(id, 'id');
  const { stream, incarnation } = context;
  const request = { stream, id: formatEventId(parseEventId(id, 'id')), incarnation: incarnation.first };
  const signal = signalOf(options);
  const { event } = await withRetry(context, { isRead: true, signal }, (retry) => {
    const call = { timeoutMs: retry.attemptTimeoutMs(), signal };
    return callNode(context, retry.address, proto.EventServiceDefinition, 'get', request, call);
  });
  if (event === undefined) throw new FlotillaError('INTERNAL', 'the node responded without an event');
  const found = eventFromProto(event);
  incarnation.committed(found.id.counter);
  return plainEvent(found);
}
