import type { proto } from '../../codecs/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { NodeStatus, Service } from '../../service/index.ts';
import * as responses from '../openapi/response-schemas.ts';
import { type Json, jsonOf } from '../openapi/response-types.ts';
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
  return jsonOf(responses.NODE, {
    actorId: node.actorId,
    address: node.address,
    role: node.role,
    term: node.term,
    commitIndex: node.commitIndex,
    lastIndex: node.lastIndex,
    lag: node.lag,
    streams: node.streams,
    ledStreams: node.ledStreams,
    leaderlessStreams: node.leaderlessStreams,
    reachable: node.reachable,
    version: node.version,
    storedBytes: node.storedBytes,
    drained: node.drained,
    away: node.away,
    quarantinedReplicas: node.quarantinedReplicas.map(quarantinedToJson),
  });
}

function quarantinedToJson(replica: proto.QuarantinedReplica): Json<typeof responses.QUARANTINED_REPLICA> {
  const { stream, group, reason, path, sinceMs } = replica;
  // The protocol carries the state as a plain string.
  const state = replica.state as ValueOf<typeof responses.QUARANTINED_REPLICA>['state'];
  return jsonOf(responses.QUARANTINED_REPLICA, { stream, group, state, reason, path, sinceMs });
}
