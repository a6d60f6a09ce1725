import { OPERATIONS } from '../../operations/index.js';
import type { Service } from '../../service/index.js';
import { apiRoute } from './api-route.js';
import type { Route } from './route.js';

export function snapshotRoutes({ aggregates }: Service): Route[] {
  return [
    apiRoute(
      'DELETE',
      '/v1/streams/{stream}/snapshots',
      OPERATIONS.discardSnapshots,
      { summary: "Discard all of a stream's aggregate snapshots" },
      async ({ caller, names: { stream } }) => {
        await aggregates.discardSnapshots(caller, { stream });
        return {};
      },
    ),
  ];
}
