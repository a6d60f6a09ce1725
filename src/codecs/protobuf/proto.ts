/**
 * The generated messages and service definitions of proto/flotilla/v1, used as in `proto.ReadRequest`. The namespace
 * avoids clashes with our own types, such as Member, PackedBody and Append.
 */

export * from '../gen/flotilla/v1/access_service.js';
export * from '../gen/flotilla/v1/aggregate_service.js';
export * from '../gen/flotilla/v1/backup_service.js';
export * from '../gen/flotilla/v1/channel_service.js';
export * from '../gen/flotilla/v1/cluster_service.js';
export * from '../gen/flotilla/v1/definition_service.js';
export * from '../gen/flotilla/v1/diagnostics_service.js';
export * from '../gen/flotilla/v1/erasure_service.js';
export * from '../gen/flotilla/v1/event.js';
export * from '../gen/flotilla/v1/event_service.js';
export * from '../gen/flotilla/v1/group_service.js';
export * from '../gen/flotilla/v1/import_service.js';
export * from '../gen/flotilla/v1/namespace_service.js';
export * from '../gen/flotilla/v1/peer_service.js';
export * from '../gen/flotilla/v1/projection_service.js';
export * from '../gen/flotilla/v1/recurring_service.js';
export * from '../gen/flotilla/v1/schedule_service.js';
export * from '../gen/flotilla/v1/session_service.js';
export * from '../gen/flotilla/v1/stream_service.js';
export * from '../gen/flotilla/v1/tag_service.js';
export * from '../gen/flotilla/v1/trace_service.js';
export * from '../gen/flotilla/v1/webhook_service.js';
