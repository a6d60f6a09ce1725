import { eventToProto, type proto } from '../codecs/index.ts';
import type { Handlers } from '../grpc-transport/index.ts';
import type { Service } from '../service/index.ts';
import type { Definition } from '../state-machines/stream/index.ts';

/** Implements proto/flotilla/v1/definition_service.proto. */
export function definitionHandlers({ definitions }: Service): Handlers<typeof proto.DefinitionServiceDefinition> {
  return {
    listDefinitions: async (request, { caller }) => ({
      definitions: (await definitions.list(caller, request)).map(definitionToProto),
    }),
    recordDefinitions: async (request, { caller }) => {
      await definitions.record(caller, { ...request, definitions: request.definitions.map(definitionFromProto) });
      return {};
    },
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

function definitionToProto(definition: Definition): proto.Definition {
  return { ...definition, tags: definition.tags.map((tag) => ({ version: 0, ...tag })) };
}

/** Version 1 is stored as an absent field, as in the definitions from before tags had versions. */
function definitionFromProto(definition: proto.Definition): Definition {
  const tags = definition.tags.map(({ version, ...tag }) =>
    version === 0 || version === 1 ? tag : { ...tag, version },
  );
  return { ...definition, tags };
}
