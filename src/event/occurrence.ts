import { invalidArgument } from '../base/index.ts';
import { BODY_HEADERS } from './body-header.ts';

/** The fields that determine when an event happened. */
interface Occurring {
  readonly occurredAt?: number | undefined;
  readonly metadata?: ReadonlyMap<string, string> | undefined;
}

/** The years 1 to 9999, which RFC 3339 can express. */
export const EARLIEST_OCCURRENCE_MS = -62_135_596_800_000;
const LATEST_OCCURRENCE_MS = 253_402_300_799_999;

/** The metadata key that holds the `time` of a CloudEvent as it was written. */
export const CLOUD_EVENT_TIME_KEY = 'ce-time';
export const RFC_3339 = /^\d{4}-\d\d-\d\d[Tt]\d\d:\d\d:\d\d(\.\d+)?([Zz]|[+-]\d\d:\d\d)$/;

export function isOccurrenceTime(timeMs: number): boolean {
  return Number.isInteger(timeMs) && timeMs >= EARLIEST_OCCURRENCE_MS && timeMs <= LATEST_OCCURRENCE_MS;
}

/** Throws INVALID_ARGUMENT, which names `field`, such as `events[3].occurredAt`. */
export function checkOccurrenceTime(timeMs: number, field: string): void {
  if (isOccurrenceTime(timeMs)) return;
  throw invalidArgument(
    `${field}: ${timeMs} is not a time in the years 1 to 9999 in Unix milliseconds; check the unit`,
  );
}

/** Undefined if the text is not a valid time, which is possible because any producer can write metadata. */
export function cloudEventTimeMs(text: string | undefined): number | undefined {
  if (text === undefined || !RFC_3339.test(text)) return undefined;
  // Unix time has no leap seconds.
  const timeMs = Date.parse(text.replace(':59:60', ':59:59'));
  return isOccurrenceTime(timeMs) ? timeMs : undefined;
}

/** The time that the producer gave, as `occurredAt` or as the `time` of a CloudEvent. */
export function givenOccurrenceOf({ occurredAt, metadata }: Occurring): number | undefined {
  return occurredAt ?? cloudEventTimeMs(metadata?.get(CLOUD_EVENT_TIME_KEY));
}

export function occurredMsOf(event: Occurring & { readonly timestampMs: number }): number {
  return givenOccurrenceOf(event) ?? event.timestampMs;
}

/** Gives a new event object its time. An event without one has no such property, and so costs nothing extra. */
export function withOccurrence<Fields extends object>(event: Fields, occurredAt: number | undefined): Fields {
  return occurredAt === undefined ? event : Object.assign(event, { occurredAt });
}

/**
 * Like {@link withOccurrence}, for a producer's input. The copy of a CloudEvent repeats the time in its metadata, and
 * stays in the format that every release reads.
 */
export function withGivenOccurrence<Fields extends Occurring>(event: Fields, occurredAt: number): Fields {
  return givenOccurrenceOf(event) === occurredAt ? event : withOccurrence(event, occurredAt);
}

/** Whether any event of a batch body has `occurredAt`. */
export function hasOccurrences(body: Uint8Array): boolean {
  return body[0] === BODY_HEADERS.dated || body[0] === BODY_HEADERS.datedAndScheduled;
}
