import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import { crc32 } from '@node-rs/crc32';
import { FlotillaError, type GroupId, groupId, LIMITS, readUint64, viewOf, writeUint64 } from '../../base/index.js';
import { follows, type LogRecord, type LogTail, openRecord, tailAfter } from '../../wire/index.js';
import { areStampsRequired, type Boots, olderCopyOf } from '../directory/index.js';
import { type Disk, type DiskFile, readSlots, TwoSlotFile } from '../disk/index.js';
import type { DatabaseSettings } from '../segment/index.js';
import { MarkerFile } from './marker-file.js';

/*
 * A node's journal consists of three files beside its groups, which exist only while it is in use:
 *
 *     journal            one frame for each write
 *     journal.marker     the journal's known length, its salt and the boot that wrote it
 *     uses-journal.new   empty; reveals the loss of both other files
 *
 * The marker is created first and removed last, and is reset to 0 before the frames are removed.
 *
 * A frame, little-endian:
 *
 *     offset  size
 *          0     4  length of the entries
 *          4     4  their CRC-32, which begins with the salt
 *          8     4  salt
 *         12        entries: a group's id (8), a length (4), and a record of that length
 *
 * An entry without a record says that the earlier entries of its group count no more.
 *
 * A file that was rewound has older frames behind the newest. Only frames with the salt of the first one count, as in
 * SQLite's write-ahead log. The salt is random, so that no producer can make an event that passes for a frame.
 */
export const FRAME_HEADER_BYTES = 12;
export const ENTRY_HEADER_BYTES = 12;

const RECORDS_NAME = 'journal';
const MARKER_NAME = 'journal.marker';
/** Release ad8c9e0 deletes `*.new` files at startup, so this one never outlasts a journal that it replays. */
export const JOURNAL_WITNESS = 'uses-journal.new';
export const JOURNAL_NAMES: readonly string[] = [RECORDS_NAME, MARKER_NAME, JOURNAL_WITNESS];

export const journalPath = (groupsPath: string): string => join(groupsPath, RECORDS_NAME);
export const journalMarkerPath = (groupsPath: string): string => join(groupsPath, MARKER_NAME);

export interface JournalMarker {
  readonly bytes: number;
  /** Releases before 0.3.0 write neither the salt nor the boot. */
  readonly salt?: number;
  readonly boot?: number;
}

export interface JournalEntry {
  readonly group: GroupId;
  /** Of a record; none: what the journal has of the group counts no more. */
  readonly bytes: Uint8Array;
}

/** The records of each group, ascending. There are gaps where some went straight into its segments. */
export type JournaledRecords = ReadonlyMap<GroupId, readonly LogRecord[]>;

export interface JournalFileOptions extends Pick<DatabaseSettings, 'disk' | 'clock' | 'onFailure'> {
  readonly groupsPath: string;
  /** The number of the node's current start. */
  readonly boot: number;
}

/** The files of a journal. One write at a time. */
export class JournalFile {
  private readonly options: JournalFileOptions;
  private readonly marker: MarkerFile<JournalMarker>;
  private readonly records: DiskFile;
  private readonly openedMs: number;
  private bytes = 0;
  private salt: number;
  /** Serves all frames: new buffers would make V8 collect its whole heap more often. */
  private buffer = Buffer.alloc(0);

  private constructor(options: JournalFileOptions, marker: TwoSlotFile<JournalMarker>, records: DiskFile) {
    this.options = options;
    this.marker = new MarkerFile(marker, options);
    this.records = records;
    this.salt = marker.current.salt ?? newSalt();
    this.openedMs = options.clock.nowMs();
  }

  /** It is to be removed rather than rewound: events that were deleted must not stay in it for ever. */
  get isOld(): boolean {
    return this.options.clock.nowMs() - this.openedMs >= LIMITS.journalFileAgeMs;
  }

  static async create(options: JournalFileOptions): Promise<JournalFile> {
    const { disk, groupsPath, boot } = options;
    await TwoSlotFile.create<JournalMarker>(disk, journalMarkerPath(groupsPath), { bytes: 0, salt: newSalt(), boot });
    await disk.syncDirectory(groupsPath);
    const names = [RECORDS_NAME, JOURNAL_WITNESS];
    await Promise.all(names.map((name) => disk.writeFile(join(groupsPath, name), new Uint8Array(0))));
    await disk.syncDirectory(groupsPath);
    return await JournalFile.open(options);
  }

  /** One that a crash has left is opened only to be removed. */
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

  /** Resolves when they are durable. */
  async append(entries: readonly JournalEntry[]): Promise<void> {
    const length = frameBytesOf(entries);
    if (length > this.buffer.byteLength) this.buffer = Buffer.allocUnsafeSlow(length);
    const frame = this.buffer.subarray(0, length);
    fillFrame(frame, this.salt, entries);
    this.records.write(frame, this.bytes);
    await this.records.sync();
    this.bytes += frame.byteLength;
    this.marker.note({ bytes: this.bytes, salt: this.salt, boot: this.options.boot });
  }

  /**
   * Empties it and keeps its blocks: to overwrite them costs the file system less than to find new ones. All that it
   * holds must be in the segments.
   */
  async rewind(): Promise<void> {
    this.salt = newSalt();
    await this.marker.writeBoth({ bytes: 0, salt: this.salt, boot: this.options.boot });
    // Durably, as in a removal.
    this.records.write(new Uint8Array(FRAME_HEADER_BYTES), 0);
    await this.records.sync();
    this.bytes = 0;
  }

  /** All that it holds must be in the segments. */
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

/** The records go durably: a group may lose some of them afterwards, and they must not come back then. */
export async function removeJournalFiles(disk: Disk, groupsPath: string): Promise<void> {
  await disk.remove(journalPath(groupsPath));
  await disk.remove(join(groupsPath, JOURNAL_WITNESS));
  await disk.syncDirectory(groupsPath);
  await disk.remove(journalMarkerPath(groupsPath));
}

/** Durably writes a complete journal with these records into a folder. Does nothing if there are no records. */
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
 * What a node's journal holds; it changes nothing. A frame that is not whole is where a crash came, unless the marker
 * knows better: then it throws DATA_LOSS. So it does if the journal is not the marker's, or the marker predates the
 * last start in `boots`.
 */
export async function readJournal(disk: Disk, groupsPath: string, boots?: Boots): Promise<JournaledRecords> {
  const [path, markerPath] = [journalPath(groupsPath), journalMarkerPath(groupsPath)];
  const content = (await disk.readFile(path)) ?? new Uint8Array(0);
  const marker = (await readSlots<JournalMarker>(disk, markerPath))?.newest;
  if (marker === undefined && content.byteLength > 0)
    throw new FlotillaError('DATA_LOSS', `${markerPath} is missing or corrupt: the journal may have lost its end`);
  const wasInUse = (await disk.readFile(join(groupsPath, JOURNAL_WITNESS))) !== undefined;
  if (marker === undefined && wasInUse)
    throw new FlotillaError('DATA_LOSS', `${path} is missing, but it was in use when the node stopped`);
  const found = new Map<GroupId, LogRecord[]>();
  // The removal of the marker is not fsynced, so an empty one can outlast later starts.
  if (marker === undefined || (marker.bytes === 0 && content.byteLength === 0 && !wasInUse)) return found;
  const older = olderJournalOf(marker, boots);
  if (older !== undefined) throw new FlotillaError('DATA_LOSS', `${markerPath} is ${older}`);
  if (frameAt(content, 0) !== undefined && !hasSaltOf(marker, content, 0)) {
    // A rewind changes the marker first, once every record is in its segment.
    if (marker.bytes === 0) return found;
    throw new FlotillaError(
      'DATA_LOSS',
      `${path} is not the journal that its marker describes: one of the two is an outdated copy`,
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
  throw new FlotillaError(
    'DATA_LOSS',
    `${path} is missing or corrupt from byte ${offset}; its marker records a size of ${marker.bytes} bytes`,
  );
}

/** Every start removes the journal, so one from an earlier boot has been put back, possibly over a later one. */
export function olderJournalOf({ boot }: JournalMarker, boots: Boots | undefined): string | undefined {
  return boot === undefined && !areStampsRequired(boots) ? undefined : olderCopyOf(boot ?? 0, boots?.stampedBoot);
}

export function hasSaltOf({ salt }: JournalMarker, content: Uint8Array, frameOffset: number): boolean {
  return salt === undefined || salt === viewOf(content).getUint32(frameOffset + 8, true);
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

/** The entries of a frame, or undefined unless it is intact and has the same salt as the frame at `reference`. */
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
  for (let at = 0; at + ENTRY_HEADER_BYTES <= frame.byteLength; ) {
    const start = at + ENTRY_HEADER_BYTES;
    const end = start + view.getUint32(at + 8, true);
    yield { group: groupId(readUint64(view, at)), bytes: frame.subarray(start, end) };
    at = end;
  }
}
