import { FlotillaError, messageOf, viewOf, type Work } from '../../base/index.ts';
import {
  type Checkpoint,
  EMPTY_LOG_TAIL,
  follows,
  type LogRecord,
  type LogTail,
  openRecord,
  RECORD_HEADER_BYTES,
  tailAfter,
} from '../../codecs/index.ts';
import { StreamMachine } from '../../state-machines/stream/index.ts';
import { isDataLoss } from '../../storage/disk/index.ts';

/*
 * A chunk is consecutive log records, concatenated in their stored encoding. It is a file of a backup directory, or a
 * part of an object in a bucket.
 */

/** The log positions before a chunk's first record and after its last. */
export interface Span {
  readonly before: LogTail;
  readonly tail: LogTail;
}

const RECORDS_PER_YIELD = 64;

/** The state before any stream's first record. It has no members, because a restore replaces them. */
export function initialCheckpoint(incarnation: string): Checkpoint {
  const membership = { voters: [], outgoing: [], learners: [], members: [] };
  const state = StreamMachine.initial().encode();
  return { incarnation, before: EMPTY_LOG_TAIL, membership, membershipIndex: EMPTY_LOG_TAIL.index, state };
}

export function corruptionError(name: string, what: string, cause?: unknown): FlotillaError {
  return new FlotillaError('DATA_LOSS', `${name} is corrupt: ${what}`, { cause });
}

/** Verifies and parses a chunk. Throws DATA_LOSS with `name` unless it holds exactly the span's records. */
export function* openingChunk(name: string, content: Uint8Array, span: Span): Work<LogRecord[]> {
  const records: LogRecord[] = [];
  for (const piece of piecesOfChunk(name, content, span)) {
    records.push(...piece);
    if (piece.length === RECORDS_PER_YIELD) yield;
  }
  return records;
}

/** Like {@link openingChunk}, a few records at a time. Parsed small records take several times their size in memory. */
export function* piecesOfChunk(name: string, content: Uint8Array, span: Span): Generator<LogRecord[], void, undefined> {
  const records: LogRecord[] = [];
  const view = viewOf(content);
  let tail = span.before;
  for (let offset = 0; offset < content.byteLength;) {
    const hasHeader = content.byteLength - offset >= RECORD_HEADER_BYTES;
    const end = offset + RECORD_HEADER_BYTES + (hasHeader ? view.getUint32(offset + 4, true) : 0);
    const record = open(name, content.subarray(offset, end));
    if (!follows(tail, record))
      throw corruptionError(name, `record ${record.index} does not continue record ${tail.index}`);
    tail = tailAfter(record);
    offset = end;
    if (records.push(record) === RECORDS_PER_YIELD) yield records.splice(0);
  }
  if (tail.index !== span.tail.index || tail.checksum !== span.tail.checksum)
    throw corruptionError(name, `it ends with record ${tail.index}, but the manifest specifies ${span.tail.index}`);
  if (records.length > 0) yield records;
}

function open(name: string, bytes: Uint8Array): LogRecord {
  try {
    return openRecord(bytes);
  } catch (error) {
    throw isDataLoss(error) ? corruptionError(name, messageOf(error), error) : error;
  }
}

interface Sized {
  readonly bytes: number;
}

export function bytesOf(items: readonly Sized[]): number {
  return items.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** Divides chunks into consecutive groups of at most `maxBytes`. A chunk that may not join forms a separate group. */
export function groupChunks<Chunk extends Sized>(
  chunks: readonly Chunk[],
  maxBytes: number,
  mayJoin: (chunk: Chunk) => boolean,
): Chunk[][] {
  const groups: Chunk[][] = [];
  let room = -1;
  for (const chunk of chunks) {
    const joins = mayJoin(chunk);
    if (!joins || chunk.bytes > room) {
      groups.push([]);
      room = joins ? maxBytes : -1;
    }
    groups.at(-1)?.push(chunk);
    room -= chunk.bytes;
  }
  return groups;
}

/**
 * Divides a log's chunks into groups that should each become one chunk. The small chunks at the end wait until there
 * are `maxSmall`. Even then, one that outweighs all later ones is left alone, so that little new data never causes a
 * large write.
 */
export function planMerges<Chunk extends Sized>(
  chunks: readonly Chunk[],
  maxBytes: number,
  maxSmall: number,
): Chunk[][] {
  const groups = groupChunks(chunks, maxBytes, ({ bytes }) => bytes < maxBytes / 2);
  const last = groups.pop() ?? [];
  if (last.length < maxSmall) return [...groups, ...last.map((chunk) => [chunk])];
  const from = last.findIndex(({ bytes }, at) => at === last.length - 2 || bytes <= bytesOf(last.slice(at + 1)));
  return [...groups, ...last.slice(0, from).map((chunk) => [chunk]), last.slice(from)];
}
