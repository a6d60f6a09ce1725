import { type Event, formatEventId } from '../../event/index.ts';
import { cloudEventSource, cloudEventToJson } from '../json/cloud-events.ts';
import { eventToJson } from '../json/event-json.ts';
import { eventToProto } from '../protobuf/event-mapping.ts';
import { encodeMessage } from '../protobuf/messages.ts';
import { ReadResponse } from '../protobuf/proto.ts';

/** `json` and `cloud-events` are the elements of an array, without its brackets. */
export type TextFormat = 'json' | 'ndjson' | 'sse' | 'cloud-events';

/** The response formats for events that are not sent as packed batches. `protobuf` is a whole ReadResponse. */
export type EventFormat = TextFormat | 'protobuf';

/** Only CloudEvents need the stream's incarnation. */
export function eventsToText(format: TextFormat, events: readonly Event[], incarnation = ''): string {
  switch (format) {
    case 'json':
      return events.map(jsonOf).join(',\n');
    case 'ndjson':
      return events.map((event) => `${jsonOf(event)}\n`).join('');
    case 'sse':
      return events.map((event) => `id: ${formatEventId(event.id)}\ndata: ${jsonOf(event)}\n\n`).join('');
    case 'cloud-events': {
      const source = cloudEventSource(incarnation);
      return events.map((event) => cloudEventToJson(eventToJson(event), source)).join(',\n');
    }
  }
}

export function encodeEvents(format: EventFormat, events: readonly Event[], incarnation: string): Uint8Array {
  if (format !== 'protobuf') return Buffer.from(eventsToText(format, events, incarnation));
  return encodeMessage(ReadResponse, { content: { $case: 'events', value: { events: events.map(eventToProto) } } });
}

function jsonOf(event: Event): string {
  return JSON.stringify(eventToJson(event));
}
