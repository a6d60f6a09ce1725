import { invalidArgument, LIMITS } from '../../base/index.js';
import type { proto } from '../../codecs/index.js';
import { checkTags, parseEventId } from '../../event/index.js';
import { OPERATIONS } from '../../operations/index.js';
import type { Call, Dispatcher, StreamContext } from '../context/dispatcher.js';
import { requireIncarnation } from '../context/streams.js';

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
