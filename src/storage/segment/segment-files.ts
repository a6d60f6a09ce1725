import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { FlotillaError, type GroupId } from '../../base/index.ts';
import { isSamePosition, type LogOrigin, type LogPosition, type LogTail, logPositionOf } from '../../codecs/index.ts';
import {
  type Disk,
  decodeChecked,
  readCheckedFile,
  readCheckedFileAndRest,
  replaceCheckedFile,
  unlessCorrupt,
} from '../disk/index.ts';
import type { ContentsSummary } from './segment-contents.ts';

/**
 * A segment is a directory whose name is its sequence in ten digits:
 *
 *     header      the log position before the segment; written before its first record
 *     checkpoint  the machine state at that position; written once all earlier records are committed; may be thinned
 *     db/         LevelDB: index (8 bytes, big-endian) → record
 *     footer      a summary of the records; present if a later segment exists
 *     namespaces  the namespace index of earlier releases; deleted by the scrub
 */
const SEQUENCE_DIGITS = 10;

/** Identifies a segment and the log position that its first record continues. */
export interface SegmentHeader extends LogOrigin {
  readonly group: GroupId;
  /** The kind of state machine that the Raft group runs. */
  readonly machine: string;
  readonly sequence: number;
}

export function originOf({ incarnation, before, membership, membershipIndex }: LogOrigin): LogOrigin {
  return { incarnation, before, membership, membershipIndex };
}

export function segmentName(sequence: number): string {
  return String(sequence).padStart(SEQUENCE_DIGITS, '0');
}

/** Returns undefined if `name` is not a segment name. */
export function segmentSequenceOf(name: string): number | undefined {
  if (name.length !== SEQUENCE_DIGITS) return undefined;
  const sequence = Number(name);
  return Number.isSafeInteger(sequence) && sequence > 0 && segmentName(sequence) === name ? sequence : undefined;
}

export const databasePath = (directory: string): string => join(directory, 'db');
export const headerPath = (directory: string): string => join(directory, 'header');
export const footerPath = (directory: string): string => join(directory, 'footer');
export const checkpointPath = (directory: string): string => join(directory, 'checkpoint');

/** Durably writes a new segment's header, which makes the segment part of the log. */
export async function writeHeader(disk: Disk, directory: string, header: SegmentHeader): Promise<void> {
  await replaceCheckedFile(disk, headerPath(directory), header);
}

/** Returns undefined if there is no header, as in a segment that was created in advance and never used. */
export async function readHeader(
  disk: Disk,
  directory: string,
  group: GroupId,
  sequence: number,
): Promise<SegmentHeader | undefined> {
  const header = await readCheckedFile<SegmentHeader>(disk, headerPath(directory));
  if (header !== undefined && (header.group !== group || header.sequence !== sequence)) {
    throw new FlotillaError(
      'DATA_LOSS',
      `${directory} holds segment ${header.sequence} of group ${header.group}: it was copied or renamed`,
    );
  }
  // Release 0.1.0a had only streams and did not record the machine kind.
  return header && { ...header, machine: header.machine ?? 'stream' };
}

export async function writeFooter(disk: Disk, directory: string, summary: ContentsSummary): Promise<void> {
  const { tail, bytes, eventBytes, termStarts, memberships, landmarks, quotingIndex } = summary;
  const footer: ContentsSummary = { tail, bytes, eventBytes, termStarts, memberships, landmarks, quotingIndex };
  await replaceCheckedFile(disk, footerPath(directory), footer);
}

/** Returns undefined if there is no footer. */
export async function readFooter(disk: Disk, directory: string): Promise<ContentsSummary | undefined> {
  return readCheckedFile<ContentsSummary>(disk, footerPath(directory));
}

/** Durably removes the footer. Must be called before the segment is written to again. */
export async function removeFooter(disk: Disk, directory: string): Promise<void> {
  await disk.remove(footerPath(directory));
  await disk.syncDirectory(directory);
}

/**
 * A checkpoint holds the machine state at the start of a segment. It is a separate file from the header, because the
 * header is written before the segment's first record, but the state only once all earlier records are committed and
 * applied. Neither file has to be rewritten for the other.
 *
 * The format is a checked file followed by the state. It records its log position, so a misplaced copy is detected.
 */
interface CheckpointFile extends LogPosition {
  readonly stateBytes: number;
  /** The CRC-32 of the state. */
  readonly stateChecksum: number;
}

/** The location of a checkpoint: the directory of the segment that starts after `before`. */
export interface CheckpointPlace {
  readonly directory: string;
  readonly before: LogTail;
}

/** Writes a checkpoint atomically and durably. */
export async function writeCheckpoint(
  disk: Disk,
  { directory, before }: CheckpointPlace,
  state: Uint8Array,
): Promise<void> {
  const content: CheckpointFile = {
    ...logPositionOf(before),
    stateBytes: state.byteLength,
    stateChecksum: crc32(state),
  };
  await replaceCheckedFile(disk, checkpointPath(directory), content, Uint8Array.from(state));
}

/** More than the two lines that precede the state. */
const CHECKPOINT_HEAD_BYTES = 512;

/** Returns the size of the state without verifying it, or undefined if the file is missing or its start is corrupt. */
export async function readCheckpointBytes(disk: Disk, { directory }: CheckpointPlace): Promise<number | undefined> {
  const file = await disk.openFile(checkpointPath(directory));
  const head = file && (await unlessCorrupt(file.read(CHECKPOINT_HEAD_BYTES).finally(() => file.close())));
  return head && decodeChecked<CheckpointFile>(head)?.content.stateBytes;
}

/** Returns the encoded state. Throws DATA_LOSS if the checkpoint is missing, corrupt or from another log position. */
export async function readCheckpoint(disk: Disk, { directory, before }: CheckpointPlace): Promise<Uint8Array> {
  const path = checkpointPath(directory);
  const found = await readCheckedFileAndRest<CheckpointFile>(disk, path);
  if (found === undefined) throw new FlotillaError('DATA_LOSS', `${path} is missing`);
  const { content, rest } = found;
  const isWhole = content.stateBytes === rest.byteLength && content.stateChecksum === crc32(rest);
  if (!isWhole) throw new FlotillaError('DATA_LOSS', `${path} is corrupt: checksum mismatch`);
  if (!isSamePosition(before, content))
    throw new FlotillaError('DATA_LOSS', `${path} belongs to another position in the log: it was copied or renamed`);
  return rest;
}
