import { crc32 } from 'node:zlib';
import {
  assert,
  type Counter,
  counter,
  FlotillaError,
  type LogIndex,
  logIndex,
  present,
  type Term,
  term,
  uint32At,
  uint64At,
  viewOf,
  writeUint64,
} from '../../base/index.ts';
import { readBatch, type StoredBatch, savedBytesIn, skipEmptyBatches } from '../../event/index.ts';
import type { Configuration, EntryInfo, ReplicaInstance } from '../../raft/index.ts';
import { type RecordKind, recordKindOf, traitsOf } from '../../state-machines/index.ts';

/**
 * A log record is one Raft entry with a header, in the same format on disk and on the network.
 *
 * LevelDB can silently lose a record or return a wrong value, so every record is verified when it is read. The CRC
 * detects altered bytes. The index and the chained checksum detect missing records and records from another history.
 *
 * The layout is little-endian:
 *
 *     offset  size
 *          0     1  format, 1
 *          1     1  kind
 *          2     2  0
 *          4     4  length of the payload
 *          8     8  index
 *         16     8  term
 *         24     8  counter of the first event in or after this record
 *         32     4  number of events in the payload
 *         36     4  checksum of the previous record (0 in the first)
 *         40     8  log time in UTC milliseconds: the time of the append, or later
 *         48     4  checksum: CRC-32 of bytes 0 to 47, then the payload
 *         52        payload
 *
 * Event timestamps can decrease if a leader's clock is behind its predecessor's. Log time does not, so it can be used
 * to search for a record, and it is the same on every node regardless of where its log starts. Only a `log-time` record
 * resets it, after clocks were wrong. All earlier records were then appended by that time, regardless of their own log
 * time (docs/adr/0001-use-the-majoritys-clocks.md).
 */
export const RECORD_HEADER_BYTES = 52;
const CHECKSUM_OFFSET = 48;
const RECORD_FORMAT = 1;
/**
 * A purged record ends with a trailer, which its length and CRC-32 include: the checksum that the record had when it
 * was appended (4 bytes), and the index of the erasure record (8 bytes).
 */
export const PURGED_RECORD_FORMAT = 2;
export const TRAILER_BYTES = 12;

export interface RecordHeader {
  readonly kind: RecordKind;
  readonly index: LogIndex;
  readonly term: Term;
  readonly firstCounter: Counter;
  readonly eventCount: number;
  readonly previousChecksum: number;
  /** Log time, UTC milliseconds. */
  readonly timeMs: number;
  /** Identifies the record in the chain. A purge does not change it. */
  readonly checksum: number;
}

export interface LogRecord extends RecordHeader {
  readonly payload: Uint8Array;
  /** The whole record, including its header. */
  readonly bytes: Uint8Array;
  /** The last erasure record for which the payload was rewritten. Absent if it never was. See `RESTORED_PURGE`. */
  readonly purgedBy?: LogIndex;
}

/** The end of a log, from which the next record continues. */
export interface LogTail {
  readonly index: LogIndex;
  readonly term: Term;
  readonly checksum: number;
  readonly nextCounter: Counter;
  /** Log time, UTC milliseconds; 0 before the first record with a time. */
  readonly timeMs: number;
}

/** Identifies a record and, through the chained checksum, all records before it. */
export type LogPosition = Pick<LogTail, 'index' | 'term' | 'checksum'>;

export function logPositionOf({ index, term: ofRecord, checksum }: LogPosition): LogPosition {
  return { index, term: ofRecord, checksum };
}

export function isSamePosition(one: LogPosition, other: LogPosition | undefined): boolean {
  return one.index === other?.index && one.term === other.term && one.checksum === other.checksum;
}

export const EMPTY_LOG_TAIL: LogTail = {
  index: logIndex(0),
  term: term(0),
  checksum: 0,
  nextCounter: counter(1),
  timeMs: 0,
};

export interface UnsealedRecord {
  readonly kind: RecordKind;
  readonly term: Term;
  readonly eventCount: number;
  readonly payloadBytes: number;
  /**
   * The time of the append or later, which advances log time. If omitted, log time is unchanged. A `log-time` record
   * resets log time to this value.
   */
  readonly appendedMs?: number | undefined;
  /** The counter to which an `ancestry` record skips. Ignored for other kinds. */
  readonly firstCounter?: Counter;
}

/** Creates the record that follows `tail`. `fill` writes the payload in place, so a batch is copied only once. */
export function sealRecord(tail: LogTail, record: UnsealedRecord, fill?: (payload: Buffer) => void): LogRecord {
  // Avoid Node's buffer pool. See `withOwnMemory`.
  const bytes = Buffer.allocUnsafeSlow(RECORD_HEADER_BYTES + record.payloadBytes);
  const view = viewOf(bytes);
  const index = logIndex(tail.index + 1);
  view.setUint8(0, RECORD_FORMAT);
  view.setUint8(1, traitsOf(record.kind).code);
  view.setUint16(2, 0, true);
  view.setUint32(4, record.payloadBytes, true);
  writeUint64(view, 8, index);
  const { appendedMs = 0 } = record;
  const timeMs = record.kind === 'log-time' ? appendedMs : Math.max(tail.timeMs, appendedMs);
  writeUint64(view, 16, record.term);
  const firstCounter = record.kind === 'ancestry' ? present(record.firstCounter, 'a gap has no end') : tail.nextCounter;
  writeUint64(view, 24, firstCounter);
  view.setUint32(32, record.eventCount, true);
  view.setUint32(36, tail.checksum, true);
  writeUint64(view, 40, timeMs);
  const payload = bytes.subarray(RECORD_HEADER_BYTES);
  fill?.(payload);
  const checksum = checksumOf(bytes, payload);
  view.setUint32(CHECKSUM_OFFSET, checksum, true);
  return {
    kind: record.kind,
    index,
    term: record.term,
    firstCounter,
    eventCount: record.eventCount,
    previousChecksum: tail.checksum,
    timeMs,
    checksum,
    payload,
    bytes,
  };
}

/** Verifies and parses a record. Throws DATA_LOSS if it is corrupt, or UPGRADE_NEEDED if a newer version wrote it. */
export function openRecord(bytes: Uint8Array): LogRecord {
  if (bytes.length < RECORD_HEADER_BYTES) throw corruptionError(`${bytes.length} bytes are too short for its envelope`);
  const checksum = uint32At(bytes, CHECKSUM_OFFSET);
  const content = bytes.subarray(RECORD_HEADER_BYTES);
  const actual = checksumOf(bytes, content);
  if (checksum !== actual) throw corruptionError(`checksum ${actual} instead of ${checksum}`);
  const format = bytes[0];
  if (format !== RECORD_FORMAT && format !== PURGED_RECORD_FORMAT) throw newerVersionError(`format ${format}`);
  const kind = recordKindOf(bytes[1] ?? 0);
  if (kind === undefined) throw newerVersionError(`kind ${bytes[1]}`);
  if (uint32At(bytes, 4) !== bytes.length - RECORD_HEADER_BYTES) throw corruptionError('its length is wrong');
  const record: LogRecord = {
    kind,
    index: logIndex(uint64At(bytes, 8)),
    term: term(uint64At(bytes, 16)),
    firstCounter: counter(uint64At(bytes, 24)),
    eventCount: uint32At(bytes, 32),
    previousChecksum: uint32At(bytes, 36),
    timeMs: uint64At(bytes, 40),
    checksum,
    payload: content,
    bytes,
  };
  if (format === RECORD_FORMAT) return record;
  const end = bytes.length - TRAILER_BYTES;
  if (end < RECORD_HEADER_BYTES) throw corruptionError('its trailer is missing');
  const payload = bytes.subarray(RECORD_HEADER_BYTES, end);
  return { ...record, checksum: uint32At(bytes, end), payload, purgedBy: logIndex(uint64At(bytes, end + 4)) };
}

/** Replaces a record's payload, and keeps its place in the chain. */
export function withPurgedPayload(record: LogRecord, pieces: readonly Uint8Array[], erasure: LogIndex): LogRecord {
  const length = pieces.reduce((sum, piece) => sum + piece.byteLength, TRAILER_BYTES);
  const bytes = Buffer.allocUnsafeSlow(RECORD_HEADER_BYTES + length);
  const view = viewOf(bytes);
  let end = 0;
  for (const piece of [record.bytes.subarray(0, RECORD_HEADER_BYTES), ...pieces]) {
    bytes.set(piece, end);
    end += piece.byteLength;
  }
  view.setUint8(0, PURGED_RECORD_FORMAT);
  view.setUint32(4, length, true);
  view.setUint32(end, record.checksum, true);
  writeUint64(view, end + 4, erasure);
  view.setUint32(CHECKSUM_OFFSET, checksumOf(bytes), true);
  return openRecord(bytes);
}

/**
 * Copies records out of a shared buffer, unless they nearly fill it. A cached view keeps its whole buffer alive, so a
 * 100-byte record could pin 8 KiB of Node's pool or the entire message that it arrived in.
 */
export function withOwnMemory(records: readonly LogRecord[]): readonly LogRecord[] {
  const buffer = records[0]?.bytes.buffer;
  const usedBytes = records.reduce((sum, { bytes }) => sum + bytes.byteLength, 0);
  const isTight = usedBytes >= TIGHT_SHARE * (buffer?.byteLength ?? 0);
  if (isTight && records.every(({ bytes }) => bytes.buffer === buffer)) return records;
  return records.map((record) => {
    const bytes = Buffer.allocUnsafeSlow(record.bytes.byteLength);
    bytes.set(record.bytes);
    const payload = bytes.subarray(RECORD_HEADER_BYTES, RECORD_HEADER_BYTES + record.payload.byteLength);
    return { ...record, bytes, payload };
  });
}

/**
 * Records that fill at least this fraction of their buffer are not copied. That is typical of large records that arrive
 * and are cached together.
 */
const TIGHT_SHARE = 7 / 8;

function corruptionError(what: string): FlotillaError {
  return new FlotillaError('DATA_LOSS', `a log record is corrupt: ${what}`);
}

function newerVersionError(what: string): FlotillaError {
  return new FlotillaError(
    'UPGRADE_NEEDED',
    `a log record of ${what} was written by a newer version of Flotilla; upgrade this node`,
  );
}

/** The tail of a log that ends with `record`. */
export function tailAfter(record: RecordHeader): LogTail {
  return {
    index: record.index,
    term: record.term,
    checksum: record.checksum,
    nextCounter: counter(record.firstCounter + record.eventCount),
    timeMs: record.timeMs,
  };
}

/** Whether `record` directly follows `tail` in the same history. */
export function follows(tail: LogTail, record: RecordHeader): boolean {
  return (
    record.index === tail.index + 1 &&
    record.term >= tail.term &&
    record.previousChecksum === tail.checksum &&
    (record.kind === 'ancestry' ? record.firstCounter >= tail.nextCounter : record.firstCounter === tail.nextCounter) &&
    (record.timeMs >= tail.timeMs || record.kind === 'log-time')
  );
}

/** The size that a record would have without compression. Use it to budget the memory and work of decoding. */
export function plainSizeOf({ kind, bytes, payload }: LogRecord): number {
  return bytes.byteLength + (kind === 'events' ? savedBytesIn(payload) : 0);
}

/** The batches of events in a record, in order. */
export function batchesOf(record: LogRecord): StoredBatch[] {
  return splitPayload(record, false);
}

/** Like `batchesOf`, but includes batches without events, such as consumer group progress. */
export function partsOf(record: LogRecord): StoredBatch[] {
  return splitPayload(record, true);
}

function splitPayload({ kind, index, payload }: LogRecord, includesEmpty: boolean): StoredBatch[] {
  assert(kind === 'events', `a ${kind} record has no batches`);
  const batches: StoredBatch[] = [];
  for (let offset = 0; ;) {
    if (!includesEmpty) offset = skipEmptyBatches(payload, offset);
    if (offset >= payload.length) return batches;
    const batch = readBatch(payload, offset);
    if (batch === undefined)
      throw new FlotillaError('DATA_LOSS', `record ${index} contains an invalid batch at byte ${offset}`);
    batches.push(batch);
    offset += batch.bytes.length;
  }
}

/** The content of a configuration record: the voters and learners, and the identity of each. */
export interface Membership extends Configuration {
  readonly members: readonly ReplicaInstance[];
}

/** A membership and the index of the record that set it, or 0 for the Raft group's initial one. */
export interface IndexedMembership {
  readonly index: LogIndex;
  readonly membership: Membership;
}

export function encodeMembership({ voters, outgoing, learners, members }: Membership): Buffer {
  const seats = members.map(({ actor, instance, replica }) => ({ actor, instance, replica }));
  return Buffer.from(JSON.stringify({ voters, outgoing, learners, members: seats }));
}

export function decodeMembership(payload: Uint8Array): Membership {
  // The record's checksum has been verified: these are the bytes that encodeMembership wrote.
  return JSON.parse(Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength).toString()) as Membership;
}

/** Extracts the fields of a record that the Raft core needs. */
export function entryInfoOf({ kind, index, term: inTerm, bytes, payload }: LogRecord): EntryInfo {
  const { byteLength } = bytes;
  if (kind === 'events') return { index, term: inTerm, bytes: byteLength, holdsEvents: true };
  if (kind !== 'configuration') return { index, term: inTerm, bytes: byteLength };
  return { index, term: inTerm, bytes: byteLength, configuration: decodeMembership(payload) };
}

function checksumOf(bytes: Uint8Array, content = bytes.subarray(RECORD_HEADER_BYTES)): number {
  return crc32(content, crc32(bytes.subarray(0, CHECKSUM_OFFSET)));
}

/** The starting point of a log or segment, as stored in the segment's header. */
export interface LogOrigin {
  /** 32 hexadecimal digits. */
  readonly incarnation: string;
  /** The tail of the log before the first record. */
  readonly before: LogTail;
  /** The configuration in effect before the first record, and the index that set it. */
  readonly membership: Membership;
  readonly membershipIndex: LogIndex;
}

/**
 * A log's starting point and the state at that point. A Raft snapshot is the checkpoint of the first segment, and a
 * node that installs it continues with the records after it.
 */
export interface Checkpoint extends LogOrigin {
  /** The encoded state machine just before the first record. See src/state-machines. */
  readonly state: Uint8Array;
}

/**
 * Formats 1 to 7 have the same keys, and all are read alike. A higher number only keeps the releases that do not know
 * it from misreading the state. It would also stop their backup jobs, so format 7 covers cluster versions 8 and 9.
 */
const CHECKPOINT_FORMAT = 7;
const LINE_END = 0x0a;

/** Encodes one line of JSON, then the state. The code that stores or sends the bytes adds a checksum. */
export function encodeCheckpoint({ state, incarnation, before, membership, membershipIndex }: Checkpoint): Buffer {
  const line = JSON.stringify({ format: CHECKPOINT_FORMAT, incarnation, before, membership, membershipIndex });
  return Buffer.concat([Buffer.from(`${line}\n`), state]);
}

/**
 * The checksum must already be verified. Throws FOREIGN_NODE if the format is unknown. In a backup that release 0.2.0
 * took of a newer node, the first line holds the state as `fullState`, and a reduced state follows it.
 */
export function decodeCheckpoint(bytes: Uint8Array): Checkpoint {
  const lineEnd = bytes.indexOf(LINE_END);
  const line = Buffer.from(bytes.buffer, bytes.byteOffset, lineEnd === -1 ? bytes.byteLength : lineEnd).toString();
  const { format, fullState, ...origin } = JSON.parse(line) as LogOrigin & { format: unknown; fullState?: string };
  if (typeof format === 'number' && format >= 1 && format <= CHECKPOINT_FORMAT)
    return {
      ...origin,
      state: fullState === undefined ? bytes.subarray(lineEnd + 1) : Buffer.from(fullState, 'base64'),
    };
  throw new FlotillaError(
    'FOREIGN_NODE',
    `a snapshot has format ${String(format)}; ` +
      `this version reads formats 1 to ${CHECKPOINT_FORMAT}: use a newer Flotilla`,
  );
}
