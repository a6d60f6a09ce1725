import { BATCH_HEADER_BYTES, readBatch, SCHEDULE_FLAG, schedulePartsIn } from '../../../event/index.ts';
import { decodeScheduleUpdate } from './schedule.ts';

/** An event that leaves the schedule, and its due copy if it is released. */
export type Departure = readonly [counter: number, copy?: number];

/** The copies of a release are the batch after its update, in the order of its keys. */
export function departuresIn(payload: Uint8Array): Departure[] {
  return schedulePartsIn(payload).flatMap(({ header, body }): Departure[] => {
    if (header.flags !== SCHEDULE_FLAG) return [];
    const { keys, next } = decodeScheduleUpdate(body);
    const end = body.byteOffset - payload.byteOffset + body.byteLength;
    const hasCopies = next !== undefined && keys.length > 0 && end + BATCH_HEADER_BYTES <= payload.byteLength;
    const copies = hasCopies ? readBatch(payload, end)?.header : undefined;
    return keys.map(([, counter], at) =>
      copies?.count === keys.length ? [counter, copies.baseCounter + at] : [counter],
    );
  });
}
