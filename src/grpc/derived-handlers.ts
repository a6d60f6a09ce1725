import { filterToProto, type proto } from '../codecs/index.ts';
import type { Handlers } from '../grpc-transport/index.ts';
import type { AggregateUseCases, ProjectionStatus, ProjectionUseCases } from '../service/index.ts';

/** Implements proto/flotilla/v1/aggregate_service.proto. */
export function aggregateHandlers(aggregates: AggregateUseCases): Handlers<typeof proto.AggregateServiceDefinition> {
  return {
    saveSnapshot: async (request, { caller }) => ({
      overLimit: (await aggregates.saveSnapshot(caller, request)) === 'over-limit',
    }),
    discardSnapshots: (request, { caller }) => aggregates.discardSnapshots(caller, request).then(() => ({})),
  };
}

/** Implements proto/flotilla/v1/projection_service.proto. */
export function projectionHandlers(useCases: ProjectionUseCases): Handlers<typeof proto.ProjectionServiceDefinition> {
  return {
    acquireProjection: async ({ allowPartial, ...request }, { caller }) => ({
      projection: toProto(await useCases.acquire(caller, { ...request, usesStreamHistory: !allowPartial })),
    }),
    updateProjection: async (request, { caller }) => ({ projection: toProto(await useCases.update(caller, request)) }),
    getProjection: async (request, { caller }) => ({ projection: toProto(await useCases.show(caller, request)) }),
    listProjections: async (request, { caller }) => ({
      projections: (await useCases.list(caller, request)).map(toProto),
    }),
    resetProjection: (request, { caller }) => useCases.reset(caller, request).then(() => ({})),
    skipProjectionEvent: async (request, { caller }) => ({ eventId: await useCases.skip(caller, request) }),
    setProjectionFilter: (request, { caller }) => useCases.setFilter(caller, request).then(() => ({})),
    replayProjectionMissed: (request, { caller }) => useCases.replayMissed(caller, request).then(() => ({})),
    dropProjectionMissed: (request, { caller }) => useCases.dropMissed(caller, request).then(() => ({})),
    deleteProjection: (request, { caller }) => useCases.delete(caller, request).then(() => ({})),
  };
}

function toProto(status: ProjectionStatus): proto.Projection {
  const { failure } = status.details;
  const details = { ...status.details, failure: failure && { stack: '', ...failure } };
  return { ...status, details, filter: filterToProto(status.filter), health: status.health };
}
