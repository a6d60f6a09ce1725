import { type proto, withoutEmptyLists } from '../codecs/index.ts';
import type { Handlers } from '../grpc-transport/index.ts';
import type { ErasureUseCases } from '../service/index.ts';

/** Implements proto/flotilla/v1/erasure_service.proto. */
export function erasureHandlers(erasures: ErasureUseCases): Handlers<typeof proto.ErasureServiceDefinition> {
  return {
    erase: async ({ ids, filter, limit, allowUntagged, ...request }, call) => ({
      backup: undefined,
      ...(await erasures.erase(call.caller, {
        ...request,
        accept: allowUntagged,
        ...withoutEmptyLists({ ids }),
        ...(filter && { filter: withoutEmptyLists({ ...filter, anyOf: filter.anyOf.map(withoutEmptyLists) }) }),
        ...(limit && { maxEvents: limit.value }),
      })),
    }),
    listErasures: (request, { caller, signal }) => erasures.list(caller, request, signal),
    exportErasures: (request, { caller, signal }) => erasures.export(caller, request, signal),
    getPurgeProgress: async (request, { caller, signal }) => {
      const { replicas, backup } = await erasures.report(caller, request, signal);
      return { replicas: replicas.map((replica) => ({ startsInMs: 0, ...replica })), backup };
    },
  };
}
