import { invalidArgument, LIMITS, uint32At, viewOf } from '../base/index.ts';
import { BATCH_HEADER_BYTES, PROGRESS_FLAG, readBatch, SCHEDULE_FLAG, type StoredBatch } from './batch-header.ts';
import { BODY_HEADERS } from './body-header.ts';

/** When consumer groups and webhooks receive an event. At most one of the fields is set. */
export interface Schedule {
  /** Unix milliseconds. */
  readonly deliverAt?: number | undefined;
  /** Milliseconds after the event's timestamp. */
  readonly delayMs?: number | undefined;
}

/** Identifies a scheduled event. Events are released in the order of these keys. */
export type ScheduleKey = readonly [dueMs: number, counter: number];

/** Times outside the years 1973 to 9999 are nearly always in the wrong unit. */
const EARLIEST_MS = 1e11;
const LATEST_MS = 253_402_300_799_999;

/** Throws INVALID_ARGUMENT. `field` names the event, such as `events[3]`. */
export function checkSchedule({ deliverAt, delayMs }: Schedule, field: string): void {
  if (deliverAt !== undefined && delayMs !== undefined)
    throw invalidArgument(`${field}: specify either deliverAt or delayMs, not both`);
  if (delayMs !== undefined && !isBetween(delayMs, 0, LIMITS.delayMsMax))
    throw invalidArgument(`${field}.delayMs: ${delayMs} is not a whole number of milliseconds from 0 to 100 years`);
  if (deliverAt !== undefined && deliverAt !== 0 && !isBetween(deliverAt, EARLIEST_MS, LATEST_MS))
    throw invalidArgument(
      `${field}.deliverAt: ${deliverAt} is not a time from 1973 to 9999 in Unix milliseconds; check the unit, ` +
        'or use delayMs for a delay',
    );
}

function isBetween(value: number, min: number, max: number): boolean {
  return Number.isInteger(value) && value >= min && value <= max;
}

/*
 * A batch body with delivery times ends with one float64 per event: a time, a negated delay, or 0. The fixed position
 * lets the state machine and the index read the times without decoding the body.
 */
export const SCHEDULE_BYTES = 8;

export function hasSchedules(body: Uint8Array): boolean {
  return isScheduledHeader(body[0]);
}

function isScheduledHeader(byte: number | undefined): boolean {
  return (
    byte === BODY_HEADERS.scheduled ||
    byte === BODY_HEADERS.taggedAndScheduled ||
    byte === BODY_HEADERS.datedAndScheduled
  );
}

export function encodeSchedule({ deliverAt, delayMs }: Schedule): number {
  return delayMs ? -delayMs : deliverAt || 0;
}

export function decodeSchedule(value: number): Schedule {
  if (value === 0) return {};
  return value < 0 ? { delayMs: -value } : { deliverAt: value };
}

/** The delivery time of an encoded schedule, or 0 if there is none. */
export function dueMsOf(value: number, timestampMs: number): number {
  return value < 0 ? timestampMs - value : value;
}

/** The delivery time of each event of a checked body that {@link hasSchedules}. */
export function dueTimesIn(body: Uint8Array, count: number, timestampMs: number): Float64Array {
  const view = viewOf(body.subarray(-count * SCHEDULE_BYTES));
  return new Float64Array(count).map((_, at) => dueMsOf(view.getFloat64(at * SCHEDULE_BYTES, true), timestampMs));
}

/** The events of a batch that were not yet due when it was appended. All others are delivered like plain events. */
export function scheduledIn({ header, body }: StoredBatch): ScheduleKey[] {
  const keys: ScheduleKey[] = [];
  dueTimesIn(body, header.count, header.timestampMs).forEach((dueMs, at) => {
    if (dueMs > header.timestampMs) keys.push([dueMs, header.baseCounter + at]);
  });
  return keys;
}

/** The parts of an events record that change the schedule: batches with delivery times, and schedule updates. */
export function schedulePartsIn(payload: Uint8Array): StoredBatch[] {
  const found: StoredBatch[] = [];
  for (let offset = 0; offset + BATCH_HEADER_BYTES <= payload.byteLength;) {
    const flags = payload[offset + 1];
    const hasTimes = flags !== PROGRESS_FLAG && isScheduledHeader(payload[offset + BATCH_HEADER_BYTES]);
    const part = hasTimes || flags === SCHEDULE_FLAG ? readBatch(payload, offset) : undefined;
    if (part !== undefined) found.push(part);
    offset += BATCH_HEADER_BYTES + uint32At(payload, offset + 44);
  }
  return found;
}
