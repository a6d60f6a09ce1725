import {
  type ActorId,
  actorId,
  type Counter,
  counter,
  type LogIndex,
  readUint64,
  viewOf,
  writeUint64,
} from '../base/index.js';

/**
 * A batch is a header and a body. The body is encoded once, where the events enter, and never again; the header is
 * stamped by the stream's leader. Both go over links, to disk, into the cache and out to consumers as they are.
 *
 * Layout, little-endian:
 *
 *     offset  size
 *          0     1  format, 1
 *          1     1  flags: 1 where the body is no events but the progress of a consumer group, 2 where it is not what
 *                   its producer has sent: some of the events are dead letters, 4 for a schedule update
 *          2     2  actor id of the node that took the events in
 *          4     4  number of events
 *          8     8  counter of the first event; the others follow without gaps
 *         16     8  timestamp, UTC milliseconds, set by the leader
 *         24     8  producer id, 0 for a batch without a stamp
 *         32     4  producer epoch
 *         36     8  sequence of the batch at its producer
 *         44     4  length of the body
 *         48     4  CRC-32 of the body
 *         52        body
 */
export const BATCH_HEADER_BYTES = 52;
export const BATCH_FORMAT = 1;
/** The flag of a batch without events that tells what has become of those that a consumer group was given. */
export const PROGRESS_FLAG = 1;

/** The flag of a batch of which some events stand as dead letters, because they broke a schema. */
export const DEAD_LETTERS_FLAG = 2;

/** The flag of a batch without events that releases or cancels scheduled events. */
export const SCHEDULE_FLAG = 4;

/** Identifies a batch so that the stream can deduplicate retries. */
export interface ProducerStamp {
  /** 1 to 2^53 - 1; 0: the batch has no stamp. */
  readonly producer: number;
  /** 1 for an unnamed producer. A named producer's epoch increases each time it is opened. */
  readonly epoch: number;
  /** The number of the batch at its producer: 1, 2, 3 … */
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
  /** UTC milliseconds. */
  readonly timestampMs: number;
  readonly bodyLength: number;
  readonly bodyChecksum: number;
}

/** A stored batch: its header, its body, and both together as they stand in the log. */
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

/** Undefined where there is no whole batch of a known format at `offset`. */
export function readBatch(bytes: Uint8Array, offset: number): StoredBatch | undefined {
  if (offset + BATCH_HEADER_BYTES > bytes.byteLength) return undefined;
  const view = viewOf(bytes);
  if (view.getUint8(offset) !== BATCH_FORMAT) return undefined;
  const header: BatchHeader = {
    flags: view.getUint8(offset + 1),
    actor: actorId(view.getUint16(offset + 2, true)),
    count: view.getUint32(offset + 4, true),
    baseCounter: counter(readUint64(view, offset + 8)),
    timestampMs: readUint64(view, offset + 16),
    producer: readUint64(view, offset + 24),
    epoch: view.getUint32(offset + 32, true),
    sequence: readUint64(view, offset + 36),
    bodyLength: view.getUint32(offset + 44, true),
    bodyChecksum: view.getUint32(offset + 48, true),
  };
  const end = offset + BATCH_HEADER_BYTES + header.bodyLength;
  if (end > bytes.byteLength) return undefined;
  return { header, body: bytes.subarray(offset + BATCH_HEADER_BYTES, end), bytes: bytes.subarray(offset, end) };
}

/** The bodies of what an events record tells of consumer groups. */
export function progressIn(payload: Uint8Array): Uint8Array[] {
  const view = viewOf(payload);
  const found: Uint8Array[] = [];
  for (let offset = 0; offset + BATCH_HEADER_BYTES <= payload.byteLength; ) {
    const bodyAt = offset + BATCH_HEADER_BYTES;
    const end = bodyAt + view.getUint32(offset + 44, true);
    if (view.getUint8(offset + 1) === PROGRESS_FLAG) found.push(payload.subarray(bodyAt, end));
    offset = end;
  }
  return found;
}
