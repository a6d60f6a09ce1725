import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { FlotillaError, type GroupId } from '../../base/index.js';
import { isSamePlace, type LogOrigin, type LogPlace, type LogTail, placeOf } from '../../wire/index.js';
import { type Disk, readCheckedFile, readCheckedFileAndRest, replaceCheckedFile } from '../disk/index.js';
import type { ContentsSummary } from './segment-contents.js';

/**
 * A segment is a directory, named by its sequence in ten digits:
 *
 *     header      what the segment builds on; there from its first record on
 *     checkpoint  the group's state there; once all before is committed
 *     db/         LevelDB: index (8 bytes, big-endian) → record
 *     footer      what it holds; there while a younger segment exists
 *     namespaces  the namespace index; made some time after the footer
 */
const SEQUENCE_DIGITS = 10;

/** What the segment's first record builds on, and which segment it is. */
export interface SegmentHeader extends LogOrigin {
  readonly group: GroupId;
  /** The kind of state machine that the group runs. */
  readonly machine: string;
  readonly sequence: number;
}

export function originOf({ incarnation, before, membership, membershipIndex }: LogOrigin): LogOrigin {
  return { incarnation, before, membership, membershipIndex };
}

export function segmentName(sequence: number): string {
  return String(sequence).padStart(SEQUENCE_DIGITS, '0');
}

/** Undefined where the name is not a segment's. */
export function segmentSequenceOf(name: string): number | undefined {
  if (name.length !== SEQUENCE_DIGITS) return undefined;
  const sequence = Number(name);
  return Number.isSafeInteger(sequence) && sequence > 0 && segmentName(sequence) === name ? sequence : undefined;
}

export const databasePath = (directory: string): string => join(directory, 'db');
export const headerPath = (directory: string): string => join(directory, 'header');
export const footerPath = (directory: string): string => join(directory, 'footer');
export const checkpointPath = (directory: string): string => join(directory, 'checkpoint');

/** Makes the header of a new segment durable: from here on its records count. */
export async function writeHeader(disk: Disk, directory: string, header: SegmentHeader): Promise<void> {
  await replaceCheckedFile(disk, headerPath(directory), header);
}

/** Undefined where there is none: the segment was opened ahead and never used. */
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
  // Release a8c31cb had only streams and did not name the machine.
  return header && { ...header, machine: header.machine ?? 'stream' };
}

export async function writeFooter(disk: Disk, directory: string, summary: ContentsSummary): Promise<void> {
  const { tail, bytes, eventBytes, termStarts, memberships, landmarks } = summary;
  const footer: ContentsSummary = { tail, bytes, eventBytes, termStarts, memberships, landmarks };
  await replaceCheckedFile(disk, footerPath(directory), footer);
}

/** Undefined where there is none. */
export async function readFooter(disk: Disk, directory: string): Promise<ContentsSummary | undefined> {
  return readCheckedFile<ContentsSummary>(disk, footerPath(directory));
}

/** Durably, before the segment is written to again. */
export async function removeFooter(disk: Disk, directory: string): Promise<void> {
  await disk.remove(footerPath(directory));
  await disk.syncDirectory(directory);
}

/**
 * What a group's records up to a segment's begin have led to. A file of its own
 * beside the header: the header is there before the segment's first record, the
 * state only when all before that record is committed and applied, and the two
 * are never rewritten for each other's sake.
 *
 * A checked file, followed by the state. It says behind which record it stands, so it fits in no other place.
 */
interface CheckpointFile extends LogPlace {
  readonly stateBytes: number;
  /** CRC-32. */
  readonly stateChecksum: number;
}

/** Where a checkpoint belongs: a segment that begins after this record. */
export interface CheckpointPlace {
  readonly directory: string;
  readonly before: LogTail;
}

/** Durable when it resolves; a crash leaves none, the one before, or this one. */
export async function writeCheckpoint(
  disk: Disk,
  { directory, before }: CheckpointPlace,
  state: Uint8Array,
): Promise<void> {
  const content: CheckpointFile = {
    ...placeOf(before),
    stateBytes: state.byteLength,
    stateChecksum: crc32(state),
  };
  await replaceCheckedFile(disk, checkpointPath(directory), content, Uint8Array.from(state));
}

/** The encoded state. Throws DATA_LOSS where there is none, or it is not what was written for this place. */
export async function readCheckpoint(disk: Disk, { directory, before }: CheckpointPlace): Promise<Uint8Array> {
  const path = checkpointPath(directory);
  const found = await readCheckedFileAndRest<CheckpointFile>(disk, path);
  if (found === undefined) throw new FlotillaError('DATA_LOSS', `${path} is missing`);
  const { content, rest } = found;
  const isWhole = content.stateBytes === rest.byteLength && content.stateChecksum === crc32(rest);
  if (!isWhole) throw new FlotillaError('DATA_LOSS', `${path} is corrupt: checksum mismatch`);
  if (!isSamePlace(before, content))
    throw new FlotillaError('DATA_LOSS', `${path} belongs to another position in the log: it was copied or renamed`);
  return rest;
}
