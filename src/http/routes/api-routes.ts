import type { Service } from '../../service/index.ts';
import { docsRoutes } from '../openapi/docs-page.ts';
import { openApiOf } from '../openapi/openapi.ts';
import { socketRoutes } from '../websocket/socket-routes.ts';
import { keyRoutes, tokenRoutes, userRoutes } from './access-routes.ts';
import { activityRoutes } from './activity-routes.ts';
import { backupRoutes } from './backup-routes.ts';
import { clusterRoutes } from './cluster-routes.ts';
import { definitionRoutes } from './definition-routes.ts';
import { diagnosticsRoutes } from './diagnostics-routes.ts';
import { erasureRoutes } from './erasure-routes.ts';
import { eventRoutes } from './event-routes.ts';
import { channelRoutes, groupRoutes } from './group-routes.ts';
import { identityRoutes } from './identity-routes.ts';
import { importRoutes } from './import-routes.ts';
import { jobRoutes } from './job-routes.ts';
import { namespaceTreeRoutes } from './namespace-tree-routes.ts';
import { projectionRoutes } from './projection-routes.ts';
import { recurringRoutes } from './recurring-routes.ts';
import { json, type Route } from './route.ts';
import { scheduleRoutes } from './schedule-routes.ts';
import { snapshotRoutes } from './snapshot-routes.ts';
import { streamRoutes } from './stream-routes.ts';
import { webhookRoutes } from './webhook-routes.ts';

const ROUTES = [
  eventRoutes,
  socketRoutes,
  streamRoutes,
  namespaceTreeRoutes,
  definitionRoutes,
  importRoutes,
  channelRoutes,
  groupRoutes,
  jobRoutes,
  webhookRoutes,
  projectionRoutes,
  scheduleRoutes,
  recurringRoutes,
  snapshotRoutes,
  erasureRoutes,
  keyRoutes,
  userRoutes,
  tokenRoutes,
  identityRoutes,
  clusterRoutes,
  activityRoutes,
  diagnosticsRoutes,
  backupRoutes,
];

/** All routes under /v1, including the OpenAPI document and the API reference. */
export function apiRoutes(service: Service): Route[] {
  const routes = ROUTES.flatMap((of) => of(service));
  const run: Route['run'] = async () => json(200, openApiOf(routes));
  return [...routes, { method: 'GET', path: '/v1/openapi.json', run }, ...docsRoutes()];
}
