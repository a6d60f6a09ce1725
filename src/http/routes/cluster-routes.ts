import type { Service } from '../../service/index.js';
import * as answers from '../openapi/response-schemas.js';
import { apiRoute, json, type Route } from './route.js';

export function clusterRoutes({ cluster }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      '/v1/cluster',
      { call: 'ClusterService/GetStatus', summary: 'Get the cluster status', answer: answers.CLUSTER },
      async ({ caller }) => {
        const { actor: actorId, ...status } = await cluster.status(caller);
        return json(200, { ...status, actorId });
      },
    ),
  ];
}
