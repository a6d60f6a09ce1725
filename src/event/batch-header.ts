import {
  type ActorId,
  actorId,
  type Counter,
  counter,
  type LogIndex,
  uint32At,
  uint64At,
  viewOf,
  writeUint64,
} from '../base/index.ts';

/**
 * A batch consists of a header and a body. The body is encoded once, by the client or the receiving node, and the
 * stream's leader fills in the header. The same bytes are then replicated, stored, cached and served.
 *
 * Layout, little-endian:
 *
 *     offset  size
 *          0     1  format, 1
 *          1     1  flags: 1 if the body is consumer group progress instead of events, 2 if some of the producer's
 *                   events were replaced with dead letters, 4 for a schedule update, 8 for an idempotency key,
 *                   16 for a step of an import
 *          2     2  actor id of the node that accepted the events
 *          4     4  number of events
 *          8     8  counter of the first event; the others follow without gaps
 *         16     8  timestamp, Unix milliseconds, set by the leader
 *         24     8  producer id, 0 for a batch without a stamp
 *         32     4  producer epoch
 *         36     8  producer sequence number
 *         44     4  length of the body
 *         48     4  CRC-32 of the body
 *         52        body
 */
export const BATCH_HEADER_BYTES = 52;
export const BATCH_FORMAT = 1;
/** The flag of a batch without events that records a consumer group's progress. */
export const PROGRESS_FLAG = 1;

/** The flag of a batch in which some events were replaced with dead letters because they violated a schema. */
export const DEAD_LETTERS_FLAG = 2;

/** The flag of a batch without events that releases or cancels scheduled events. */
export const SCHEDULE_FLAG = 4;

/** The flag of a batch without events that holds the idempotency key of the next batch. */
export const KEY_FLAG = 8;

/** The flag of a batch without events that holds an import's cursor. */
export const IMPORT_FLAG = 16;

/** Identifies a batch so that the stream can deduplicate retries. */
export interface ProducerStamp {
  /** The producer id, from 1 to 2^53 - 1, or 0 if the batch has no stamp. */
  readonly producer: number;
  /** 1 for an unnamed producer. A named producer's epoch increases each time it is opened. */
  readonly epoch: number;
  /** The producer's sequence number for the batch, starting at 1. */
  readonly sequence: number;
  /**
   * A log index that precedes all of this producer's batches, if known. It is sent to the leader with an unnamed
   * producer's first batch and is not stored.
   */
  readonly bornAfter?: LogIndex;
}

export const NO_PRODUCER: ProducerStamp = { producer: 0, epoch: 0, sequence: 0 };

export interface BatchHeader extends Omit<ProducerStamp, 'bornAfter'> {
  readonly flags: number;
  readonly actor: ActorId;
  readonly count: number;
  readonly baseCounter: Counter;
  /** Unix milliseconds. */
  readonly timestampMs: number;
  readonly bodyLength: number;
  readonly bodyChecksum: number;
}

/** A stored batch. `bytes` is the header and body together, as stored in the log. */
export interface StoredBatch {
  readonly header: BatchHeader;
  readonly body: Uint8Array;
  readonly bytes: Uint8Array;
}

export function writeBatchHeader(target: Uint8Array, offset: number, header: BatchHeader): void {
  const view = viewOf(target);
  view.setUint8(offset, BATCH_FORMAT);
  view.setUint8(offset + 1, header.flags);
  view.setUint16(offset + 2, header.actor, true);
  view.setUint32(offset + 4, header.count, true);
  writeUint64(view, offset + 8, header.baseCounter);
  writeUint64(view, offset + 16, header.timestampMs);
  writeUint64(view, offset + 24, header.producer);
  view.setUint32(offset + 32, header.epoch, true);
  writeUint64(view, offset + 36, header.sequence);
  view.setUint32(offset + 44, header.bodyLength, true);
  view.setUint32(offset + 48, header.bodyChecksum, true);
}

/** Returns undefined if there is no complete batch of a known format at `offset`. */
export function readBatch(bytes: Uint8Array, offset: number): StoredBatch | undefined {
  const header = readBatchHeader(bytes, offset);
  if (header === undefined) return undefined;
  const end = offset + BATCH_HEADER_BYTES + header.bodyLength;
  const whole = end - offset === bytes.length ? bytes : bytes.subarray(offset, end);
  return { header, body: bytes.subarray(offset + BATCH_HEADER_BYTES, end), bytes: whole };
}

/** Like {@link readBatch}, but creates no views. */
export function readBatchHeader(bytes: Uint8Array, offset: number): BatchHeader | undefined {
  if (offset + BATCH_HEADER_BYTES > bytes.length) return undefined;
  if (bytes[offset] !== BATCH_FORMAT) return undefined;
  const header: BatchHeader = {
    flags: bytes[offset + 1] ?? 0,
    actor: actorId(uint32At(bytes, offset) >>> 16),
    count: uint32At(bytes, offset + 4),
    baseCounter: counter(uint64At(bytes, offset + 8)),
    timestampMs: uint64At(bytes, offset + 16),
    producer: uint64At(bytes, offset + 24),
    epoch: uint32At(bytes, offset + 32),
    sequence: uint64At(bytes, offset + 36),
    bodyLength: uint32At(bytes, offset + 44),
    bodyChecksum: uint32At(bytes, offset + 48),
  };
  return offset + BATCH_HEADER_BYTES + header.bodyLength > bytes.length ? undefined : header;
}

/** Returns the offset after the complete batches without events that start at `from`. */
export function skipEmptyBatches(bytes: Uint8Array, from: number): number {
  let offset = from;
  while (offset < bytes.length && bytes[offset] === BATCH_FORMAT && uint32At(bytes, offset + 4) === 0) {
    const end = offset + BATCH_HEADER_BYTES + uint32At(bytes, offset + 44);
    if (end > bytes.length) break;
    offset = end;
  }
  return offset;
}

/** The timestamp of the batch at the start of `bytes`. */
export function timestampOfBatch(bytes: Uint8Array): number {
  return uint64At(bytes, 16);
}

/** Returns the offset in a record's payload of the batch that contains a counter, without decoding other batches. */
export function offsetOfCounter(payload: Uint8Array, sought: number): number {
  let offset = 0;
  while (offset + BATCH_HEADER_BYTES <= payload.length) {
    const count = uint32At(payload, offset + 4);
    if (count > 0 && sought < uint64At(payload, offset + 8) + count) break;
    offset += BATCH_HEADER_BYTES + uint32At(payload, offset + 44);
  }
  return offset;
}

/** Returns the bodies of the consumer group progress batches in an events record. */
export function progressIn(payload: Uint8Array): Uint8Array[] {
  const found: Uint8Array[] = [];
  for (let offset = 0; offset + BATCH_HEADER_BYTES <= payload.length;) {
    const bodyAt = offset + BATCH_HEADER_BYTES;
    const end = bodyAt + uint32At(payload, offset + 44);
    if (payload[offset + 1] === PROGRESS_FLAG) found.push(payload.subarray(bodyAt, end));
    offset = end;
  }
  return found;
}
