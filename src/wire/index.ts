export * from './batch-body.js';
export * from './batch-events.js';
export * from './cloud-events.js';
export {
  type EventJson,
  eventToJson,
  exportedEventFromJson,
  type NonDurableEventJson,
  newEventFromJson,
  nonDurableToJson,
  parseRecord,
  type SentEvent,
  sentEventFromJson,
  sentEventFromValue,
} from './event-json.js';
export * from './event-mapping.js';
export * from './failure.js';
export * from './filter.js';
export * from './gathered-events.js';
export { repeatedKey } from './json-keys.js';
export * from './last-events.js';
export * from './message-schema.js';
export * from './messages.js';
export * from './node-key.js';
export * from './packed-body.js';
export * from './payload.js';
export * from './peer-messages.js';
export * from './plain-data.js';
export { parsePointInTime } from './point-in-time.js';
export * as proto from './proto.js';
export * from './record.js';
export * from './scan-message.js';
export * from './times.js';
export * from './versions.js';
