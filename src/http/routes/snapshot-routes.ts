import { OPERATIONS } from '../../operations/index.ts';
import type { Service } from '../../service/index.ts';
import { apiRoute } from './api-route.ts';
import type { Route } from './route.ts';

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
