/** The binary, JSON and protobuf encodings of events, log records and peer messages, and the filters on events. */

export * from './batch/batch-body.js';
export * from './batch/batch-events.js';
export { compressBody, compressingBody } from './batch/compressed-body.js';
export { digesting, digestingEarlierForm, TRACE_CONTEXT } from './batch/content-digest.js';
export * from './batch/event-rows.js';
export * from './batch/gathered-events.js';
export * from './batch/last-events.js';
export * from './batch/packed-body.js';
export * from './batch/payload.js';
export * from './batch/record.js';
export * from './batch/row-reader.js';
export { sha256Hex } from './batch/sha256.js';
export { packState, unpackState } from './batch/structured-state.js';
export * from './filter/erasure-selector.js';
export * from './filter/filter.js';
export * from './filter/outdated-terms.js';
export { parseAbsoluteTime, parsePointInTime } from './filter/point-in-time.js';
export * from './filter/skipped-namespaces.js';
export * from './filter/times.js';
export { portableTerm } from './filter/where-term.js';
export type { CatalogueCopy, CopiedStream } from './json/catalogue-copy.js';
export * from './json/cloud-events.js';
export {
  type EventJson,
  type ExportedEvent,
  eventToJson,
  exportedEventFromJson,
  hasKnownVersion,
  type NonDurableEventJson,
  newEventFromJson,
  nonDurableToJson,
  type SentEvent,
  sentEventFromJson,
  type UntimedEventJson,
  untimedEventToJson,
} from './json/event-json.js';
export { decodeHeader, decodePercent } from './json/header-text.js';
export { elementTexts, memberTexts, repeatedKey, valueText } from './json/json-keys.js';
export { JsonOutline, parseRecord } from './json/json-outline.js';
export { queryItemsFromJson } from './json/query-json.js';
export { jsonSyntaxProblem, redactedSyntaxProblem } from './json/syntax-problem.js';
export { occurredAtFrom, occurrenceBoundFrom, occurrenceRangeFrom, scheduleFrom } from './json/time-input.js';
export { isTypo } from './json/typos.js';
export * from './peer/node-key.js';
export * from './peer/peer-messages.js';
export * from './peer/plain-data.js';
export * from './peer/versions.js';
export * from './protobuf/ancestry-mapping.js';
export * from './protobuf/event-mapping.js';
export * from './protobuf/failure.js';
export * from './protobuf/filter-mapping.js';
export * from './protobuf/finding-mapping.js';
export { keepUnfinishedFrom, keepUnfinishedToProto } from './protobuf/keep-unfinished.js';
export * from './protobuf/message-schema.js';
export * from './protobuf/messages.js';
export * from './protobuf/order-mapping.js';
export * as proto from './protobuf/proto.js';
export * from './protobuf/queue-mapping.js';
export * from './protobuf/scan-message.js';
export * from './scan/event-formats.js';
export * from './scan/scan-task.js';
export * from './text/index.js';
export * from './text/time-zone.js';
