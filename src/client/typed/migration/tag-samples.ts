import { FlotillaError, LIMITS } from '../../../base/index.ts';
import { eventFromProto, proto } from '../../../codecs/index.ts';
import { callNode, withRetry } from '../../connection/call-with-retry.ts';
import type { ClientContext } from '../../connection/client-context.ts';
import { type Event, plainEvent } from '../../read/event.ts';

/** See proto/flotilla/v1/definition_service.proto. */
export interface TagSample extends Omit<proto.TagSample, 'events'> {
  readonly events: readonly Event[];
  readonly endId: string;
}

/** Returns the samples of the first queries, at least one. */
export async function fetchTagSamples(
  context: ClientContext,
  queries: readonly proto.TagQuery[],
): Promise<TagSample[]> {
  const { stream, incarnation } = context;
  const request = { stream, incarnation: incarnation.first, queries: queries.slice(0, LIMITS.tagQueries) };
  const response = await withRetry(context, { isRead: true }, async (retry) => {
    const call = { timeoutMs: retry.attemptTimeoutMs(), signal: undefined };
    return await callNode(context, retry.address, proto.DefinitionServiceDefinition, 'sampleTags', request, call);
  });
  if (response.samples.length === 0) throw new FlotillaError('INTERNAL', 'the node responded without a sample');
  incarnation.observe(response.incarnation);
  return response.samples.map((sample) => ({
    endId: response.endId,
    ...sample,
    events: sample.events.map((event) => plainEvent(eventFromProto(event))),
  }));
}
