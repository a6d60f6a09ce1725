import { FlotillaError } from '../../base/index.ts';
import { eventFromProto, proto } from '../../codecs/index.ts';
import { formatEventId, parseEventId } from '../../event/index.ts';
import { callNode, withRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';
import { checkText } from '../options/arguments.ts';
import { type Event, plainEvent } from './event.ts';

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
