import { invalidArgument, LIMITS } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { checkTags, parseEventId } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { Call, Dispatcher, StreamContext } from '../context/dispatcher.ts';
import { requireIncarnation } from '../context/streams.ts';

/** See proto/flotilla/v1/tag_service.proto. */
export class TagUseCases {
  readonly add: Call<proto.AddTagsRequest, proto.AddTagsResponse>;

  constructor(dispatcher: Dispatcher) {
    this.add = dispatcher.register(OPERATIONS.addTags, addTags);
  }
}

function addTags({ stream }: StreamContext, request: proto.AddTagsRequest): Promise<proto.AddTagsResponse> {
  const { incarnation, events } = request;
  if (events.length > LIMITS.linkEvents)
    throw invalidArgument(`events: ${events.length} exceed the limit of ${LIMITS.linkEvents}; send several requests`);
  requireIncarnation(stream, incarnation);
  const additions = events.map(({ id: text, tags }, at) => {
    const id = parseEventId(text, `events[${at}].id`);
    checkTags(tags, `event ${text}: tags`);
    return { id, tags };
  });
  return stream.tagger.add(additions);
}
