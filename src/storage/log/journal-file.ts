import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { FlotillaError, type GroupId, groupId, LIMITS, uint64At, viewOf, writeUint64 } from '../../base/index.ts';
import { follows, type LogRecord, type LogTail, openRecord, tailAfter } from '../../codecs/index.ts';
import { areStampsRequired, type Boots, describeOutdated, JOURNAL_FILE, JOURNAL_WITNESS } from '../directory/index.ts';
import { type Disk, type DiskFile, FileError, readSlots, TwoSlotFile } from '../disk/index.ts';
import type { DatabaseSettings } from '../segment/index.ts';
import { MarkerFile } from './marker-file.ts';

/*
 * A node's journal consists of three files in `groups/`, which exist only while it is in use:
 *
 *     journal            one frame for each write
 *     journal.marker     the journal's known length, its salt and the boot that wrote it
 *     uses-journal.new   empty; reveals the loss of both other files
 *
 * The marker is created first and removed last, and is reset to 0 before the frames are removed. The identity lists
 * the journal from before its first frame until its records are in their segments (see expected-files.ts).
 *
 * Frame layout (little-endian):
 *
 *     offset  size
 *          0     4  length of the entries
 *          4     4  CRC-32 of the entries, seeded with the salt
 *          8     4  salt
 *         12        entries: a Raft group id (8), a length (4), and a record of that length
 *
 * An entry without a record invalidates all earlier entries of its Raft group.
 *
 * After a rewind, stale frames follow the newest one. As in SQLite's write-ahead log, only frames with the same salt as
 * the first are valid. The salt is random, so a producer cannot craft an event that looks like a frame.
 */
export const FRAME_HEADER_BYTES = 12;
export const ENTRY_HEADER_BYTES = 12;

const MARKER_NAME = 'journal.marker';
export const JOURNAL_NAMES: readonly string[] = [JOURNAL_FILE, MARKER_NAME, JOURNAL_WITNESS];

export const journalPath = (groupsPath: string): string => join(groupsPath, JOURNAL_FILE);
export const journalMarkerPath = (groupsPath: string): string => join(groupsPath, MARKER_NAME);

export interface JournalMarker {
  readonly bytes: number;
  /** Releases before 0.3.0 write neither the salt nor the boot. */
  readonly salt?: number;
  readonly boot?: number;
}

export interface JournalEntry {
  readonly group: GroupId;
  /** The encoded record. An empty array invalidates the Raft group's earlier entries. */
  readonly bytes: Uint8Array;
}

/** Each Raft group's records in index order. Records that were written directly to segments leave gaps. */
export type JournaledRecords = ReadonlyMap<GroupId, readonly LogRecord[]>;

export interface JournalFileOptions extends Pick<DatabaseSettings, 'disk' | 'clock' | 'onFailure'> {
  readonly groupsPath: string;
  /** The current boot number. */
  readonly boot: number;
}

/** The journal's files. Writes must be serialized. */
export class JournalFile {
  private readonly options: JournalFileOptions;
  private readonly marker: MarkerFile<JournalMarker>;
  private readonly records: DiskFile;
  private readonly openedMs: number;
  private bytes = 0;
  private salt: number;
  /** Reused for all frames, because allocating new buffers would trigger more full garbage collections. */
  private buffer = Buffer.alloc(0);

  private constructor(options: JournalFileOptions, marker: TwoSlotFile<JournalMarker>, records: DiskFile) {
    this.options = options;
    this.marker = new MarkerFile(marker, options);
    this.records = records;
    this.salt = marker.current.salt ?? newSalt();
    this.openedMs = options.clock.nowMs();
  }

  /** Whether the file should be removed instead of rewound, so that deleted events do not stay in it forever. */
  get isOld(): boolean {
    return this.options.clock.nowMs() - this.openedMs >= LIMITS.journalFileAgeMs;
  }

  static async create(options: JournalFileOptions): Promise<JournalFile> {
    const { disk, groupsPath, boot } = options;
    await TwoSlotFile.create<JournalMarker>(disk, journalMarkerPath(groupsPath), { bytes: 0, salt: newSalt(), boot });
    await disk.syncDirectory(groupsPath);
    const names = [JOURNAL_FILE, JOURNAL_WITNESS];
    await Promise.all(names.map((name) => disk.writeFile(join(groupsPath, name), new Uint8Array(0))));
    await disk.syncDirectory(groupsPath);
    return await JournalFile.open(options);
  }

  /** Opens an existing journal. One that a crash left behind is opened only in order to remove it. */
  static async open(options: JournalFileOptions): Promise<JournalFile> {
    const { disk, groupsPath } = options;
    const marker = await TwoSlotFile.open<JournalMarker>(disk, journalMarkerPath(groupsPath));
    try {
      const records = await disk.openFile(journalPath(groupsPath), { isJournal: true });
      if (records === undefined) throw new Error(`${journalPath(groupsPath)} was removed by another process`);
      return new JournalFile(options, marker, records);
    } catch (error) {
      await marker.close();
      throw error;
    }
  }

  /** Resolves when the entries are durable. */
  async append(entries: readonly JournalEntry[]): Promise<void> {
    const length = frameBytesOf(entries);
    if (length > this.buffer.byteLength) this.buffer = Buffer.allocUnsafeSlow(length);
    const frame = this.buffer.subarray(0, length);
    fillFrame(frame, this.salt, entries);
    this.records.write(frame, this.bytes);
    await this.records.sync();
    this.bytes += frame.byteLength;
    this.marker.update({ bytes: this.bytes, salt: this.salt, boot: this.options.boot });
  }

  /**
   * Empties the journal but keeps its blocks, because overwriting them is cheaper than allocating new ones. All its
   * records must already be in their segments.
   */
  async rewind(): Promise<void> {
    this.salt = newSalt();
    await this.marker.writeBoth({ bytes: 0, salt: this.salt, boot: this.options.boot });
    // Invalidate the frames durably, for the same reason as in `removeJournalFiles`.
    this.records.write(new Uint8Array(FRAME_HEADER_BYTES), 0);
    await this.records.sync();
    this.bytes = 0;
  }

  /** Deletes the journal. All its records must already be in their segments. */
  async remove(): Promise<void> {
    try {
      await this.marker.writeBoth({ ...this.marker.current, bytes: 0 });
    } finally {
      await this.close();
    }
    await removeJournalFiles(this.options.disk, this.options.groupsPath);
  }

  async close(): Promise<void> {
    await Promise.all([this.marker.close(), this.records.close()]);
  }
}

/** Deletes the journal durably. A Raft group may truncate some of its records later, and they must not reappear. */
export async function removeJournalFiles(disk: Disk, groupsPath: string): Promise<void> {
  await disk.remove(journalPath(groupsPath));
  await disk.remove(join(groupsPath, JOURNAL_WITNESS));
  await disk.syncDirectory(groupsPath);
  await disk.remove(journalMarkerPath(groupsPath));
}

/** Durably writes a complete journal with these records into a directory. Does nothing if there are no records. */
export async function writeJournal(disk: Disk, folder: string, journaled: JournaledRecords): Promise<void> {
  const entries = [...journaled].flatMap(([group, records]) => records.map(({ bytes }) => ({ group, bytes })));
  if (entries.length === 0) return;
  const frame = Buffer.alloc(frameBytesOf(entries));
  const salt = newSalt();
  fillFrame(frame, salt, entries);
  await disk.writeFile(journalPath(folder), frame);
  await TwoSlotFile.create<JournalMarker>(disk, journalMarkerPath(folder), { bytes: frame.byteLength, salt });
  await disk.syncDirectory(folder);
}

/**
 * Reads a node's journal without changing it. An incomplete frame beyond the marker's length is a torn write and is
 * ignored. Throws DATA_LOSS if the journal is shorter than its marker records, if it does not belong to that marker, or
 * if the marker predates the last boot in `boots`.
 */
export async function readJournal(disk: Disk, groupsPath: string, boots?: Boots): Promise<JournaledRecords> {
  const path = journalPath(groupsPath);
  const markerPath = journalMarkerPath(groupsPath);
  const stored = await disk.readFile(path);
  const content = stored ?? new Uint8Array(0);
  const marker = (await readSlots<JournalMarker>(disk, markerPath))?.newest;
  if (marker === undefined && content.byteLength > 0)
    throw new FileError('DATA_LOSS', markerPath, 'is missing or corrupt: the journal may have lost its end');
  const isExpected = boots?.expectedFiles?.includes(JOURNAL_FILE) === true;
  const wasInUse = isExpected || (await disk.readFile(join(groupsPath, JOURNAL_WITNESS))) !== undefined;
  if ((marker === undefined && wasInUse) || (stored === undefined && isExpected))
    throw new FileError('DATA_LOSS', path, 'is missing, but it was in use when the node stopped');
  const found = new Map<GroupId, LogRecord[]>();
  // The removal of the marker is not fsynced, so a marker with length 0 can survive later restarts.
  if (marker === undefined || (marker.bytes === 0 && content.byteLength === 0 && !wasInUse)) return found;
  const older = describeOutdatedJournal(marker, boots);
  if (older !== undefined) throw new FileError('DATA_LOSS', markerPath, `is ${older}`);
  if (frameAt(content, 0) !== undefined && !hasSaltOf(marker, content, 0)) {
    // A rewind was interrupted. It resets the marker first, and only after every record is in its segment.
    if (marker.bytes === 0) return found;
    throw new FileError(
      'DATA_LOSS',
      path,
      'is not the journal that its marker describes: one of the two is an outdated copy',
    );
  }
  let offset = 0;
  for (let frame = frameAt(content, 0); frame !== undefined; frame = frameAt(content, offset)) {
    for (const { group, bytes } of entriesOf(frame)) {
      if (!found.has(group) || bytes.byteLength === 0) found.set(group, []);
      if (bytes.byteLength > 0) found.get(group)?.push(openRecord(bytes));
    }
    offset += FRAME_HEADER_BYTES + frame.byteLength;
  }
  if (offset >= marker.bytes) return found;
  throw new FileError(
    'DATA_LOSS',
    path,
    `is missing or corrupt from byte ${offset}; its marker records a size of ${marker.bytes} bytes`,
  );
}

/**
 * Returns a description of the problem if the journal is outdated. Every startup removes the journal, so one from an
 * earlier boot has been restored, possibly over a newer one.
 */
export function describeOutdatedJournal({ boot }: JournalMarker, boots: Boots | undefined): string | undefined {
  return boot === undefined && !areStampsRequired(boots) ? undefined : describeOutdated(boot ?? 0, boots?.stampedBoot);
}

export function hasSaltOf({ salt }: JournalMarker, content: Uint8Array, frameOffset: number): boolean {
  return salt === undefined || salt === viewOf(content).getUint32(frameOffset + 8, true);
}

/** Returns a Raft group's journaled records after `tail`. Throws DATA_LOSS if they do not continue the log. */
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

function newSalt(): number {
  return randomInt(2 ** 32);
}

function frameBytesOf(entries: readonly JournalEntry[]): number {
  return entries.reduce((sum, { bytes }) => sum + ENTRY_HEADER_BYTES + bytes.byteLength, FRAME_HEADER_BYTES);
}

function fillFrame(frame: Buffer, salt: number, entries: readonly JournalEntry[]): void {
  const view = viewOf(frame);
  let at = FRAME_HEADER_BYTES;
  for (const { group, bytes } of entries) {
    writeUint64(view, at, group);
    view.setUint32(at + 8, bytes.byteLength, true);
    frame.set(bytes, at + ENTRY_HEADER_BYTES);
    at += ENTRY_HEADER_BYTES + bytes.byteLength;
  }
  view.setUint32(0, at - FRAME_HEADER_BYTES, true);
  view.setUint32(4, crc32(frame.subarray(FRAME_HEADER_BYTES), salt), true);
  view.setUint32(8, salt, true);
}

/** Returns the entries of a frame, or undefined if it is corrupt or its salt differs from the frame at `reference`. */
export function frameAt(content: Uint8Array, offset: number, reference = 0): Uint8Array | undefined {
  const start = offset + FRAME_HEADER_BYTES;
  if (start > content.byteLength) return undefined;
  const view = viewOf(content);
  const length = view.getUint32(offset, true);
  const entries = content.subarray(start, start + length);
  const salt = view.getUint32(offset + 8, true);
  if (length === 0 || entries.byteLength < length || salt !== view.getUint32(reference + 8, true)) return undefined;
  return crc32(entries, salt) === view.getUint32(offset + 4, true) ? entries : undefined;
}

export function* entriesOf(frame: Uint8Array): Iterable<JournalEntry> {
  const view = viewOf(frame);
  for (let at = 0; at + ENTRY_HEADER_BYTES <= frame.byteLength;) {
    const start = at + ENTRY_HEADER_BYTES;
    const end = start + view.getUint32(at + 8, true);
    yield { group: groupId(uint64At(frame, at)), bytes: frame.subarray(start, end) };
    at = end;
  }
}
