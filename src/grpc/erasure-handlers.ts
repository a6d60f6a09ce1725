import type { Handlers } from '../rpc/index.js';
import type { ErasureUseCases } from '../service/index.js';
import type { proto } from '../wire/index.js';

/** Implements proto/flotilla/v1/erasure_service.proto. */
export function erasureHandlers(erasures: ErasureUseCases): Handlers<typeof proto.ErasureServiceDefinition> {
  return {
    erase: (request, { caller }) => erasures.erase(caller, request),
    listErasures: (request, { caller, signal }) => erasures.list(caller, request, signal),
    exportErasures: (request, { caller, signal }) => erasures.export(caller, request, signal),
    getPurgeProgress: async (request, { caller, signal }) => ({
      replicas: await erasures.progress(caller, request, signal),
    }),
  };
}
