import { OPERATIONS } from '../../operations/index.ts';
import type { NodeStatus, Service } from '../../service/index.ts';
import * as responses from '../openapi/response-schemas.ts';
import { declaredFields, type Json } from '../openapi/response-types.ts';
import type { ValueOf } from '../openapi/schema.ts';
import { apiRoute } from './api-route.ts';
import type { Route } from './route.ts';

export function clusterRoutes({ cluster }: Service): Route[] {
  return [
    apiRoute(
      'GET',
      '/v1/cluster',
      OPERATIONS.getStatus,
      { summary: 'Get the cluster status', response: responses.CLUSTER },
      async ({ caller }) => {
        const { clusterId, activeVersion, nodes, actor } = await cluster.status(caller);
        return { clusterId, activeVersion, nodes: nodes.map(nodeToJson), actorId: actor };
      },
    ),
  ];
}

function nodeToJson(node: NodeStatus): Json<typeof responses.NODE> {
  const quarantinedReplicas = node.quarantinedReplicas.map((replica) => ({
    ...replica,
    // The protocol carries the state as a plain string.
    state: replica.state as ValueOf<typeof responses.QUARANTINED_REPLICA>['state'],
  }));
  return declaredFields(responses.NODE, { ...node, quarantinedReplicas });
}
