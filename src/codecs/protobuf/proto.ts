/**
 * The generated messages and service definitions of proto/flotilla/v1, used as in `proto.ReadRequest`. The namespace
 * avoids clashes with our own types, such as Member, PackedBody and Append.
 */

export * from '../gen/flotilla/v1/access_service.ts';
export * from '../gen/flotilla/v1/aggregate_service.ts';
export * from '../gen/flotilla/v1/backup_service.ts';
export * from '../gen/flotilla/v1/channel_service.ts';
export * from '../gen/flotilla/v1/cluster_service.ts';
export * from '../gen/flotilla/v1/definition_service.ts';
export * from '../gen/flotilla/v1/diagnostics_service.ts';
export * from '../gen/flotilla/v1/erasure_service.ts';
export * from '../gen/flotilla/v1/event.ts';
export * from '../gen/flotilla/v1/event_service.ts';
export * from '../gen/flotilla/v1/group_service.ts';
export * from '../gen/flotilla/v1/import_service.ts';
export * from '../gen/flotilla/v1/namespace_service.ts';
export * from '../gen/flotilla/v1/peer_service.ts';
export * from '../gen/flotilla/v1/projection_service.ts';
export * from '../gen/flotilla/v1/recurring_service.ts';
export * from '../gen/flotilla/v1/schedule_service.ts';
export * from '../gen/flotilla/v1/session_service.ts';
export * from '../gen/flotilla/v1/stream_service.ts';
export * from '../gen/flotilla/v1/tag_service.ts';
export * from '../gen/flotilla/v1/trace_service.ts';
export * from '../gen/flotilla/v1/webhook_service.ts';
