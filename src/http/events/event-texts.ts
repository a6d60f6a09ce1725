import { invalidArgument } from '../../base/index.ts';
import { elementTexts, newEventFromCloudEvent, type SentEvent, sentEventFromJson } from '../../codecs/index.ts';
import { JSON_TYPE, type JsonText, NDJSON_TYPE } from './json-texts.ts';

export const CLOUD_EVENT_TYPE = 'application/cloudevents+json';
export const CLOUD_EVENTS_TYPE = 'application/cloudevents-batch+json';

/** The content types accepted for events. */
export const EVENT_TYPES: readonly string[] = [JSON_TYPE, NDJSON_TYPE, CLOUD_EVENT_TYPE, CLOUD_EVENTS_TYPE];

/** Parses one event of a body with this content type. Throws INVALID_ARGUMENT with the event's line or index. */
export function eventIn({ text, number }: JsonText, type: string): SentEvent {
  const field = type === NDJSON_TYPE ? `line ${number}` : `events[${number - 1}]`;
  const isOurs = type === JSON_TYPE || type === NDJSON_TYPE;
  return isOurs ? sentEventFromJson(text, field) : { event: newEventFromCloudEvent(text, field), isDurable: true };
}

/** Splits the valid JSON of an `events` array. */
export function eventTexts(json: string | undefined, limit: number): string[] {
  const texts = elementTexts(json ?? '[]', limit + 1);
  if (texts.length > limit) throw invalidArgument(`events: exceeds the limit of ${limit} events per HTTP batch`);
  return texts;
}
