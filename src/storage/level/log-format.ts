import { viewOf } from '../../base/index.ts';
import { maskedChecksum } from './format.ts';

/** A file in LevelDB's log format, which manifests and write-ahead logs share. */
export interface LogFile {
  /** The complete records before `fault`. */
  readonly records: readonly Uint8Array[];
  readonly fault: LogFault | undefined;
}

/** The first unreadable position in a log file. */
export interface LogFault {
  readonly offset: number;
  /** `cut`: the file ends inside a record. `corrupt`: a checksum or header is wrong. */
  readonly kind: 'cut' | 'corrupt';
  /** Whether an intact record follows the fault, which rules out an interrupted write as the cause. */
  readonly isFollowed: boolean;
}

const BLOCK_BYTES = 32 * 1024;
/** Checksum (4 bytes), length (2) and type (1). */
const HEADER_BYTES = 7;
/** Fragment types: a record is one FULL fragment, or FIRST, any number of type 3, and LAST. */
const FULL = 1;
const FIRST = 2;
const LAST = 4;

/** Encodes a log file with one record, which must fit in a block. */
export function logFileOf(record: Uint8Array): Buffer {
  const file = Buffer.concat([Buffer.alloc(HEADER_BYTES), record]);
  file.writeUInt16LE(record.byteLength, 4);
  file[6] = FULL;
  file.writeUInt32LE(maskedChecksum(file.subarray(6)), 0);
  return file;
}

/** Splits a log file into its records and verifies their checksums. */
export function parseLogFile(file: Uint8Array): LogFile {
  const records: Uint8Array[] = [];
  for (const steps = verifiedRecords(file); ;) {
    const step = steps.next();
    if (step.done) return { records, fault: step.value };
    records.push(step.value);
  }
}

/** Like {@link parseLogFile}, but yields one record at a time. Returns the fault, if any. */
export function* verifiedRecords(file: Uint8Array): Generator<Uint8Array, LogFault | undefined> {
  const view = viewOf(file);
  let parts: Uint8Array[] = [];
  for (let offset = 0; offset < file.byteLength; offset = nextHeader(endOf(view, offset))) {
    const type = verifiedType(file, view, offset);
    if (type === undefined || startsRecord(type) !== (parts.length === 0)) return faultAt(file, view, offset);
    const part = file.subarray(offset + HEADER_BYTES, endOf(view, offset));
    if (type === FULL) yield part;
    else parts.push(part);
    if (type === LAST) {
      yield Buffer.concat(parts);
      parts = [];
    }
  }
  return parts.length === 0 ? undefined : faultAt(file, view, file.byteLength);
}

function faultAt(file: Uint8Array, view: DataView, offset: number): LogFault {
  const isCut = endOf(view, offset) > file.byteLength || file.subarray(offset).every((byte) => byte === 0);
  return { offset, kind: isCut ? 'cut' : 'corrupt', isFollowed: hasRecordAfter(file, view, offset) };
}

/** Follows lengths and block boundaries only, so that event data is never mistaken for a header. */
function hasRecordAfter(file: Uint8Array, view: DataView, fault: number): boolean {
  let offset = nextHeader(Math.min(endOf(view, fault), blockEnd(fault)));
  while (offset < file.byteLength) {
    const type = verifiedType(file, view, offset);
    if (type !== undefined && startsRecord(type)) return true;
    offset = type === undefined ? blockEnd(offset) : nextHeader(endOf(view, offset));
  }
  return false;
}

function verifiedType(file: Uint8Array, view: DataView, offset: number): number | undefined {
  const end = endOf(view, offset);
  if (end > Math.min(file.byteLength, blockEnd(offset))) return undefined;
  const isIntact = maskedChecksum(file.subarray(offset + 6, end)) === view.getUint32(offset, true);
  return isIntact ? view.getUint8(offset + 6) : undefined;
}

function startsRecord(type: number): boolean {
  return type === FULL || type === FIRST;
}

function endOf(view: DataView, offset: number): number {
  const payload = offset + HEADER_BYTES;
  return payload > view.byteLength ? payload : payload + view.getUint16(offset + 4, true);
}

function blockEnd(offset: number): number {
  return offset - (offset % BLOCK_BYTES) + BLOCK_BYTES;
}

/** The end of a block is padding if a header does not fit there. */
function nextHeader(offset: number): number {
  return blockEnd(offset) - offset < HEADER_BYTES ? blockEnd(offset) : offset;
}
