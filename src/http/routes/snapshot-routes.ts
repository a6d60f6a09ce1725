import { OPERATIONS } from '../../operations/index.ts';
import type { Service } from '../../service/index.ts';
import { emptyRoute } from './api-route.ts';
import type { Route } from './route.ts';

export function snapshotRoutes({ aggregates }: Service): Route[] {
  return [
    emptyRoute(
      'DELETE',
      '/v1/streams/{stream}/snapshots',
      OPERATIONS.discardSnapshots,
      "Discard all of a stream's aggregate snapshots",
      aggregates.discardSnapshots,
    ),
  ];
}
