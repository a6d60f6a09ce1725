import { dirname, join } from 'node:path';
import { crc32 } from 'node:zlib';
import { FlotillaError, type GroupId, groupId, readUint64, viewOf, writeUint64 } from '../../base/index.js';
import { follows, type LogRecord, type LogTail, openRecord, tailAfter } from '../../wire/index.js';
import { type Disk, type DiskFile, readSlots, TwoSlotFile } from '../disk/index.js';
import type { DatabaseSettings } from '../segment/index.js';
import { markerPath, unfinishedPathOf } from './group-paths.js';
import { MarkerFile } from './marker-file.js';

/*
 * A node's journal, in `groups/journal/`:
 *
 *     marker    how many bytes `records` is known to have
 *     records   one frame for each write; there is no such file while the journal is empty
 *
 * A frame, little-endian:
 *
 *     offset  size
 *          0     4  length of the entries
 *          4     4  their CRC-32
 *          8        entries: a group's id (8), a length (4), and a record of that length
 *
 * An entry without a record says that the earlier entries of its group count no more.
 */
const FRAME_HEADER_BYTES = 8;
const ENTRY_HEADER_BYTES = 12;

export const JOURNAL_NAME = 'journal';
export const journalPathOf = (groupsPath: string): string => join(groupsPath, JOURNAL_NAME);
export const journalRecordsPath = (directory: string): string => join(directory, 'records');

interface JournalMarker {
  readonly bytes: number;
}

export interface JournalEntry {
  readonly group: GroupId;
  /** Of a record; none: what the journal has of the group counts no more. */
  readonly bytes: Uint8Array;
}

/** The records of each group, ascending. There are gaps where some went straight into its segments. */
export type JournaledRecords = ReadonlyMap<GroupId, readonly LogRecord[]>;

type Settings = Pick<DatabaseSettings, 'disk' | 'clock' | 'onFailure'>;

/** The files of a journal. One write at a time. */
export class JournalFile {
  private readonly directory: string;
  private readonly disk: Disk;
  private readonly marker: MarkerFile<JournalMarker>;
  private records: DiskFile | undefined;
  private bytes = 0;

  private constructor(directory: string, marker: TwoSlotFile<JournalMarker>, settings: Settings) {
    this.directory = directory;
    this.disk = settings.disk;
    this.marker = new MarkerFile(marker, settings);
  }

  /** An empty one: it is there whole, or not at all. */
  static async create(directory: string, settings: Settings): Promise<JournalFile> {
    const { disk } = settings;
    const unfinished = unfinishedPathOf(directory);
    await disk.makeDirectory(unfinished);
    await TwoSlotFile.create<JournalMarker>(disk, markerPath(unfinished), { bytes: 0 });
    await disk.syncDirectory(unfinished);
    await disk.rename(unfinished, directory);
    await disk.syncDirectory(dirname(directory));
    return await JournalFile.open(directory, settings);
  }

  /** All that it holds must be in the segments: it is emptied. */
  static async open(directory: string, settings: Settings): Promise<JournalFile> {
    const file = new JournalFile(directory, await TwoSlotFile.open(settings.disk, markerPath(directory)), settings);
    await file.empty().catch((error: unknown) => file.close().then(() => Promise.reject(error)));
    return file;
  }

  /** Resolves when they are durable. */
  async append(entries: readonly JournalEntry[]): Promise<void> {
    this.records ??= await this.createRecords();
    const frame = encodeFrame(entries);
    this.records.write(frame, this.bytes);
    await this.records.sync();
    this.bytes += frame.byteLength;
    this.marker.note({ bytes: this.bytes });
  }

  /** Durably: a group may lose records afterwards, and those of an old file must not come back then. */
  async empty(): Promise<void> {
    await this.marker.writeBoth({ bytes: 0 });
    await this.closeRecords();
    await this.disk.remove(journalRecordsPath(this.directory));
    await this.disk.syncDirectory(this.directory);
    this.bytes = 0;
  }

  async close(): Promise<void> {
    await Promise.all([this.marker.close(), this.closeRecords()]);
  }

  private async createRecords(): Promise<DiskFile> {
    const path = journalRecordsPath(this.directory);
    await this.disk.writeFile(path, new Uint8Array(0));
    await this.disk.syncDirectory(this.directory);
    const file = await this.disk.openFile(path, { isWriteAheadLog: true });
    if (file === undefined) throw new Error(`${path} went as soon as it was made, and not by this node`);
    return file;
  }

  private async closeRecords(): Promise<void> {
    const { records } = this;
    this.records = undefined;
    await records?.close();
  }
}

/**
 * What a journal holds; it changes nothing. A frame that is not whole is where a crash came, unless the marker knows
 * better: then it throws DATA_LOSS.
 */
export async function readJournal(disk: Disk, directory: string): Promise<JournaledRecords> {
  const marker = (await readSlots<JournalMarker>(disk, markerPath(directory)))?.newest;
  if (marker === undefined) throw new FlotillaError('DATA_LOSS', `${markerPath(directory)} is missing or damaged`);
  const path = journalRecordsPath(directory);
  const content = (await disk.readFile(path)) ?? new Uint8Array(0);
  const found = new Map<GroupId, LogRecord[]>();
  let offset = 0;
  for (let frame = frameAt(content, 0); frame !== undefined; frame = frameAt(content, offset)) {
    for (const { group, bytes } of entriesOf(frame)) {
      if (!found.has(group) || bytes.byteLength === 0) found.set(group, []);
      if (bytes.byteLength > 0) found.get(group)?.push(openRecord(bytes));
    }
    offset += FRAME_HEADER_BYTES + frame.byteLength;
  }
  if (offset >= marker.bytes) return found;
  throw new FlotillaError(
    'DATA_LOSS',
    `${path} is missing or damaged from byte ${offset} on: its marker says that it held ${marker.bytes} bytes`,
  );
}

/** Those of a group's journaled records that its segments lack. Throws DATA_LOSS where they do not continue these. */
export function journaledAfter(tail: LogTail, group: GroupId, journaled: JournaledRecords): LogRecord[] {
  const lacking = (journaled.get(group) ?? []).filter(({ index }) => index > tail.index);
  let last = tail;
  for (const record of lacking) {
    if (!follows(last, record))
      throw new FlotillaError(
        'DATA_LOSS',
        `group ${group}: the log ends with record ${last.index}, and record ${record.index} in the journal does not ` +
          'continue it',
      );
    last = tailAfter(record);
  }
  return lacking;
}

function encodeFrame(entries: readonly JournalEntry[]): Buffer {
  const length = entries.reduce((sum, { bytes }) => sum + ENTRY_HEADER_BYTES + bytes.byteLength, 0);
  const frame = Buffer.allocUnsafe(FRAME_HEADER_BYTES + length);
  const view = viewOf(frame);
  let at = FRAME_HEADER_BYTES;
  for (const { group, bytes } of entries) {
    writeUint64(view, at, group);
    view.setUint32(at + 8, bytes.byteLength, true);
    frame.set(bytes, at + ENTRY_HEADER_BYTES);
    at += ENTRY_HEADER_BYTES + bytes.byteLength;
  }
  view.setUint32(0, length, true);
  view.setUint32(4, crc32(frame.subarray(FRAME_HEADER_BYTES)), true);
  return frame;
}

/** The entries of the frame; undefined where there is no whole one. */
function frameAt(content: Uint8Array, offset: number): Uint8Array | undefined {
  const start = offset + FRAME_HEADER_BYTES;
  if (start > content.byteLength) return undefined;
  const view = viewOf(content);
  const length = view.getUint32(offset, true);
  const entries = content.subarray(start, start + length);
  const isWhole = length > 0 && entries.byteLength === length && crc32(entries) === view.getUint32(offset + 4, true);
  return isWhole ? entries : undefined;
}

function* entriesOf(frame: Uint8Array): Iterable<JournalEntry> {
  const view = viewOf(frame);
  for (let at = 0; at < frame.byteLength; ) {
    const start = at + ENTRY_HEADER_BYTES;
    const end = start + view.getUint32(at + 8, true);
    yield { group: groupId(readUint64(view, at)), bytes: frame.subarray(start, end) };
    at = end;
  }
}
