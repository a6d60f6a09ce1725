import type { Service } from '../../service/index.js';
import { apiRoute, json, type Route } from './route.js';

export function snapshotRoutes({ aggregates }: Service): Route[] {
  return [
    apiRoute(
      'DELETE',
      '/v1/streams/{stream}/snapshots',
      { call: 'AggregateService/DiscardSnapshots', summary: "Discard all of a stream's aggregate snapshots" },
      async ({ caller, names: { stream = '' } }) => {
        await aggregates.discardSnapshots(caller, { stream });
        return json(200, {});
      },
    ),
  ];
}
