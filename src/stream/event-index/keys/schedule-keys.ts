import type { TimeSlices } from '../../../async/index.ts';
import { firstWhere, LIMITS, logIndex } from '../../../base/index.ts';
import type { LogRecord } from '../../../codecs/index.ts';
import {
  SCHEDULE_FLAG,
  type ScheduleKey,
  type StoredBatch,
  scheduledIn,
  schedulePartsIn,
} from '../../../event/index.ts';
import { decodeErasure, decodeScheduleUpdate } from '../../../state-machines/stream/index.ts';
import type { CommittedLog } from '../../base/ports.ts';
import { KEY_KINDS, keyAfter } from './keys.ts';
import type { KeyCursor, Span } from './posting.ts';

/*
 * A scheduled event has two index keys, one ordered by delivery time and one by counter. Each consists of the key kind,
 * two 7-byte numbers and a mark. The record that releases or cancels the event adds tombstones, which sort directly
 * before these keys. A tombstone is later in the log than its event, so retention never removes the tombstone first.
 */
export type ScheduleOrder = 'dueTime' | 'scheduledId';

const TOMBSTONE = 0;
const SCHEDULED = 1;
const MARK_AT = 15;
const scratch = Buffer.alloc(MARK_AT + 1);

function encode(order: ScheduleOrder, [dueMs, counter]: ScheduleKey, mark: number): string {
  scratch[0] = KEY_KINDS[order];
  writeNumber(dueMs, order === 'dueTime' ? 1 : 8);
  writeNumber(counter, order === 'dueTime' ? 8 : 1);
  scratch[MARK_AT] = mark;
  return scratch.toString('latin1');
}

function writeNumber(value: number, offset: number): void {
  scratch.writeUIntBE(Math.floor(value / 2 ** 32), offset, 3);
  scratch.writeUInt32BE(value >>> 0, offset + 3);
}

function decode(order: ScheduleOrder, key: string): ScheduleKey {
  return order === 'dueTime' ? [readNumber(key, 1), readNumber(key, 8)] : [readNumber(key, 8), readNumber(key, 1)];
}

function readNumber(key: string, offset: number): number {
  let value = 0;
  for (let at = offset; at < offset + 7; at++) value = value * 256 + key.charCodeAt(at);
  return value;
}

/** The index keys that a record adds to the schedule. */
export function scheduleKeysOf({ kind, payload }: LogRecord): Iterable<string> {
  if (kind === 'erasure') return cancelledKeysIn(payload);
  const parts = kind === 'events' ? schedulePartsIn(payload) : [];
  return parts.length === 0 ? [] : keysOfParts(parts);
}

function* cancelledKeysIn(erasure: Uint8Array): Generator<string, void, void> {
  for (const key of decodeErasure(erasure).cancelled) {
    yield encode('dueTime', key, TOMBSTONE);
    yield encode('scheduledId', key, TOMBSTONE);
  }
}

function* keysOfParts(parts: readonly StoredBatch[]): Generator<string, void, void> {
  for (const part of parts) {
    const mark = part.header.flags === SCHEDULE_FLAG ? TOMBSTONE : SCHEDULED;
    for (const key of mark === TOMBSTONE ? decodeScheduleUpdate(part.body).keys : scheduledIn(part)) {
      yield encode('dueTime', key, mark);
      yield encode('scheduledId', key, mark);
    }
  }
}

export interface ScheduleQuery {
  readonly order: ScheduleOrder;
  /** The range of keys. It includes `from` and excludes `end`. */
  readonly from: ScheduleKey;
  readonly end: ScheduleKey;
  /** The number of index keys to examine, at least 2. */
  readonly limit: number;
  readonly slices: TimeSlices;
}

export interface SchedulePage {
  /** Pending events. A page can be empty without being the last. */
  readonly keys: readonly ScheduleKey[];
  /** The key at which to continue, which may be beyond the range. Undefined if nothing more is pending. */
  readonly next: ScheduleKey | undefined;
}

export type Seeker = Pick<KeyCursor, 'seek'>;

/** Merges the keys of all parts. `isStored` reports whether an event counter is within the log being queried. */
export async function schedulePage(
  cursors: readonly Seeker[],
  { order, from, end, limit, slices }: ScheduleQuery,
  isStored: (counter: number) => boolean,
): Promise<SchedulePage> {
  const otherKind = String.fromCharCode(KEY_KINDS[order] + 1);
  const endKey = encode(order, end, TOMBSTONE);
  const heads: { readonly cursor: Seeker; key: string }[] = [];
  for (const cursor of cursors)
    heads.push({ cursor, key: (await cursor.seek(encode(order, from, TOMBSTONE))) ?? otherKind });
  const keys: ScheduleKey[] = [];
  let deletedCounter = 0;
  for (let examined = 0; ; examined++) {
    let least = otherKind;
    for (const head of heads) if (head.key < least) least = head.key;
    if (least === otherKind) return { keys, next: undefined };
    const key = decode(order, least);
    if (least.charCodeAt(MARK_AT) === TOMBSTONE) deletedCounter = key[1];
    const isPending = key[1] !== deletedCounter && isStored(key[1]);
    if (examined === limit || (isPending && least >= endKey)) return { keys, next: key };
    if (isPending) keys.push(key);
    for (const head of heads) if (head.key === least) head.key = (await head.cursor.seek(keyAfter(least))) ?? otherKind;
    if (slices.isDue) await slices.next();
  }
}

/**
 * Reads schedule keys from the log, for records that the index does not cover. Keeps only the keys that one page can
 * examine.
 */
export async function scanSchedule(log: CommittedLog, span: Span, query: ScheduleQuery): Promise<Seeker> {
  const { order, from, limit, slices } = query;
  const lowest = encode(order, from, TOMBSTONE);
  let highest = String.fromCharCode(KEY_KINDS[order] + 1);
  const keys: string[] = [];
  const keep = (key: string): void => {
    if (key < lowest || key > highest || keys.push(key) <= 2 * limit) return;
    keys.sort().splice(limit + 1);
    highest = keys[limit] ?? highest;
  };
  for (let next = span.from; next <= span.to;) {
    for (const record of await log.read(logIndex(next), logIndex(span.to), LIMITS.entryBytes)) {
      for (const key of scheduleKeysOf(record)) keep(key);
      next = record.index + 1;
      if (slices.isDue) await slices.next();
    }
  }
  keys.sort();
  return { seek: (sought) => keys[firstWhere(keys, (key) => key >= sought)] };
}
