import { FlotillaError, toFlotillaError } from '../../base/index.js';
import { formatEventId, parseEventId } from '../../event/index.js';
import { isUnknownMethod } from '../../rpc/index.js';
import { decodeMessage, eventFromProto, proto } from '../../wire/index.js';
import { checkText } from '../arguments.js';
import { callNode, withRetry } from '../connection/call-with-retry.js';
import type { ClientContext, RetryState } from '../connection/retry-state.js';
import { type CallOptions, cancelOnAbort, signalOf } from '../connection/signals.js';
import { type Event, plainEvent } from './event.js';

/** Fetches one event, failing over to other nodes if needed. */
export async function getEvent(context: ClientContext, id: string, options: CallOptions): Promise<Event> {
  checkText(id, 'id');
  const { stream, incarnation } = context;
  const request = { stream, id: formatEventId(parseEventId(id, 'id')), incarnation: incarnation.first };
  const signal = signalOf(options);
  const event = await withRetry(context, { isRead: true, signal }, (retry) => getFrom(context, retry, request, signal));
  if (event === undefined) throw new FlotillaError('INTERNAL', 'the node responded without an event');
  const found = eventFromProto(event);
  incarnation.committed(found.id.counter);
  return plainEvent(found);
}

async function getFrom(
  context: ClientContext,
  retry: RetryState,
  request: proto.GetRequest,
  signal: AbortSignal | undefined,
): Promise<proto.Event | undefined> {
  const { address } = retry;
  const timeoutMs = retry.attemptTimeoutMs();
  if (context.pool.mayMultiplex(address, 'calls')) {
    const call = context.pool
      .multiplexer(address, 'calls', timeoutMs)
      .start({ action: { $case: 'get', value: request }, windowBytes: 0, timeoutMs });
    cancelOnAbort(call, [context.closing, signal]);
    try {
      const response = await call.next();
      return response && decodeMessage(proto.GetResponse, response).event;
    } catch (error) {
      if (!isUnknownMethod(toFlotillaError(error))) throw error;
    }
  }
  return (await callNode(context, address, proto.EventServiceDefinition, 'get', request, { timeoutMs, signal })).event;
}
