/** Maps the gRPC client API to the transport-independent service. */

import { proto } from '../codecs/index.js';
import type { RpcServer } from '../grpc-transport/server.js';
import type { Service } from '../service/index.js';
import { accessHandlers } from './access-handlers.js';
import { channelHandlers } from './channel-handlers.js';
import { clusterHandlers } from './cluster-handlers.js';
import { definitionHandlers } from './definition-handlers.js';
import { aggregateHandlers, projectionHandlers } from './derived-handlers.js';
import { diagnosticsHandlers } from './diagnostics-handlers.js';
import { erasureHandlers } from './erasure-handlers.js';
import { eventHandlers } from './event-handlers.js';
import { groupHandlers } from './group-handlers.js';
import { importHandlers } from './import-handlers.js';
import { recurringHandlers } from './recurring-handlers.js';
import { scheduleHandlers } from './schedule-handlers.js';
import { sessionHandlers } from './session/server-session.js';
import { backupHandlers, namespaceHandlers, streamHandlers, traceHandlers } from './stream-handlers.js';
import { webhookHandlers } from './webhook-handlers.js';

export { remoteStatusOver } from './cluster-handlers.js';
export { largeBatches } from './decode-batch.js';
export { remoteReportsOver } from './diagnostics-handlers.js';

/** Registers the client-facing gRPC services on a server. */
export function addClientServices(server: RpcServer, service: Service): void {
  const { events, streams, cluster, backups, restores, groups, channels, webhooks, traces, access, tokens } = service;
  server.add(proto.EventServiceDefinition, eventHandlers(events));
  server.add(
    proto.SessionServiceDefinition,
    sessionHandlers({
      ...eventHandlers(events),
      ...groupHandlers(groups),
      ...projectionHandlers(service.projections),
      ...aggregateHandlers(service.aggregates),
      ...clusterHandlers(cluster),
    }),
  );
  server.add(proto.GroupServiceDefinition, groupHandlers(groups));
  server.add(proto.ChannelServiceDefinition, channelHandlers(channels));
  server.add(proto.DefinitionServiceDefinition, definitionHandlers(service));
  server.add(proto.ImportServiceDefinition, importHandlers(service));
  server.add(proto.WebhookServiceDefinition, webhookHandlers(webhooks));
  server.add(proto.RecurringServiceDefinition, recurringHandlers(service));
  server.add(proto.ScheduleServiceDefinition, scheduleHandlers(service.schedule));
  server.add(proto.ProjectionServiceDefinition, projectionHandlers(service.projections));
  server.add(proto.AggregateServiceDefinition, aggregateHandlers(service.aggregates));
  server.add(proto.TagServiceDefinition, { addTags: (request, { caller }) => service.tags.add(caller, request) });
  server.add(proto.ErasureServiceDefinition, erasureHandlers(service.erasures));
  server.add(proto.StreamServiceDefinition, streamHandlers(streams));
  server.add(proto.NamespaceServiceDefinition, namespaceHandlers(streams));
  server.add(proto.TraceServiceDefinition, traceHandlers(traces));
  server.add(proto.ClusterServiceDefinition, clusterHandlers(cluster));
  server.add(proto.DiagnosticsServiceDefinition, diagnosticsHandlers(service.diagnostics));
  server.add(
    proto.BackupServiceDefinition,
    backupHandlers(backups, restores, service.catalogueBackup, service.backupProgress),
  );
  server.add(proto.AccessServiceDefinition, accessHandlers(access, tokens), {
    open: ['createToken', 'changePassword'],
  });
}
