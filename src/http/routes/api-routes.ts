import type { Service } from '../../service/index.js';
import { docsRoutes } from '../openapi/docs-page.js';
import { openApiOf } from '../openapi/openapi.js';
import { socketRoutes } from '../websocket/socket-routes.js';
import { keyRoutes, tokenRoutes, userRoutes } from './access-routes.js';
import { activityRoutes } from './activity-routes.js';
import { backupRoutes } from './backup-routes.js';
import { clusterRoutes } from './cluster-routes.js';
import { definitionRoutes } from './definition-routes.js';
import { diagnosticsRoutes } from './diagnostics-routes.js';
import { erasureRoutes } from './erasure-routes.js';
import { eventRoutes } from './event-routes.js';
import { channelRoutes, groupRoutes } from './group-routes.js';
import { identityRoutes } from './identity-routes.js';
import { importRoutes } from './import-routes.js';
import { jobRoutes, singleJobRoutes } from './job-routes.js';
import { namespaceTreeRoutes } from './namespace-tree-routes.js';
import { projectionRoutes } from './projection-routes.js';
import { recurringRoutes } from './recurring-routes.js';
import { json, type Route } from './route.js';
import { scheduleRoutes } from './schedule-routes.js';
import { snapshotRoutes } from './snapshot-routes.js';
import { streamRoutes } from './stream-routes.js';
import { webhookRoutes } from './webhook-routes.js';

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
  singleJobRoutes,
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
