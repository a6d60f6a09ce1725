import { eventToProto, type proto } from '../codecs/index.ts';
import type { Handlers } from '../grpc-transport/index.ts';
import type { Service } from '../service/index.ts';

/** Implements proto/flotilla/v1/definition_service.proto. */
export function definitionHandlers({ definitions }: Service): Handlers<typeof proto.DefinitionServiceDefinition> {
  return {
    listDefinitions: async (request, { caller }) => ({ definitions: await definitions.list(caller, request) }),
    recordDefinitions: (request, { caller }) => definitions.record(caller, request).then(() => ({})),
    sampleTags: async (request, { caller, signal }) => {
      const found = await definitions.sampleTags(caller, request, signal);
      const samples = found.samples.map((each) => ({
        ...each,
        events: each.events.map((event) => eventToProto(event)),
      }));
      return { ...found, samples };
    },
  };
}
