import { join, resolve } from 'node:path';
import { FlotillaError, LIMITS, messageOf, VERSION_4 } from '../base/index.js';
import type { FlotillaClient, LogStart } from '../client/index.js';
import {
  isLegacyState,
  StreamMachine,
  versionRequiredByRecord,
  versionRequiredByState,
} from '../machine/stream/index.js';
import { guardedFor, guardFormatOf, replaceFile } from '../storage/disk/index.js';
import { decodeCheckpoint, type LogRecord, type LogTail, sha256Hex, tailAfter } from '../wire/index.js';
import { purgeBackup } from './backup-erasure.js';
import {
  BackupFolder,
  type BackupManifest,
  CHECKPOINT,
  lockBackupFolder,
  type RecordsFile,
  recordsFileName,
  tailOf,
} from './backup-folder.js';

/** Summarizes a backup's contents. */
export interface BackupSummary
  extends Omit<BackupManifest, 'format' | 'begin' | 'checkpoint' | 'files' | 'erasureIndex' | 'purgedThrough'> {
  readonly directory: string;
  /** The first log index. `lastIndex` is the commit index at the time of the backup. */
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The first event counter. It exceeds `lastCounter` if the backup has no events. */
  readonly firstCounter: number;
  readonly lastCounter: number;
  readonly files: number;
  readonly bytes: number;
}

export interface BackupOptions {
  readonly client: Pick<FlotillaClient, 'readLog'>;
  readonly stream: string;
  readonly directory: string;
  /** Called with the bytes received and the current log position. */
  readonly onProgress?: (progress: {
    readonly bytes: number;
    readonly index: number;
    readonly through: number;
  }) => void;
}

/** The result of one backup run. */
export interface BackupRun {
  readonly backup: BackupSummary;
  readonly addedRecords: number;
  readonly addedBytes: number;
  /** The number of erased events and copies that this run removed from the backup. Absent if there were none. */
  readonly purgedEvents?: number;
}

/**
 * Creates or incrementally updates a backup of a live stream. Rejects with INVALID_ARGUMENT if the directory has other
 * contents, and with POSITION_MISMATCH or POSITION_REMOVED if the stream does not continue the backup.
 *
 * @example
 * await backUp({ client, stream: 'default', directory: '/backups/default' });
 */
export async function backUp({ client, stream, directory, onProgress }: BackupOptions): Promise<BackupRun> {
  const path = resolve(directory);
  const release = await lockBackupFolder(path);
  let manifest: BackupManifest | undefined;
  try {
    const folder = await BackupFolder.open(path);
    manifest = folder.manifest;
    if (manifest !== undefined && manifest.stream.toLowerCase() !== stream.toLowerCase())
      throw new FlotillaError(
        'INVALID_ARGUMENT',
        `${path} is a backup of stream ${manifest.stream}: use another directory for ${stream}`,
      );
    const after = manifest === undefined ? undefined : { tail: tailOf(manifest), incarnation: manifest.incarnation };
    let run: { readonly start: LogStart; readonly writer: BackupWriter } | undefined;
    let addedRecords = 0;
    let addedBytes = 0;
    for await (const part of client.readLog({ after })) {
      if (part.kind === 'start') {
        const { start } = part;
        const { clusterId, incarnation, checkpoint } = start;
        const subject = { stream, clusterId, incarnation };
        run = { start, writer: await BackupWriter.begin({ folder, subject, checkpoint }) };
        continue;
      }
      if (run === undefined) throw new FlotillaError('INTERNAL', 'received records before their checkpoint');
      for (const record of part.records) {
        const full = run.writer.add(record);
        if (full !== undefined) await full;
        addedBytes += record.bytes.byteLength;
      }
      addedRecords += part.records.length;
      onProgress?.({ bytes: addedBytes, index: part.records.at(-1)?.index ?? 0, through: run.start.throughIndex });
    }
    if (run === undefined) throw new FlotillaError('INTERNAL', 'the log transfer ended before any data arrived');
    await run.writer.finish(run.start.confirmed);
    const purgedEvents = await purgeBackup(folder);
    const backup = summaryOf(path, folder.requireManifest());
    return { backup, addedRecords, addedBytes, ...(purgedEvents > 0 && { purgedEvents }) };
  } catch (error) {
    throw error instanceof FlotillaError ? withAdvice(error, path, manifest) : unwritable(error, path);
  } finally {
    await release();
  }
}

/**
 * Reads a whole backup and reports each corrupt file.
 *
 * @example
 * const { damages } = await verifyBackup('/backups/default');
 */
export async function verifyBackup(
  directory: string,
  onProgress?: (progress: { readonly bytes: number; readonly of: number }) => void,
): Promise<{ readonly backup: BackupSummary; readonly damages: readonly string[] }> {
  const path = resolve(directory);
  const folder = await BackupFolder.open(path);
  const manifest = folder.requireManifest();
  const damages: string[] = [];
  const note = (error: unknown): void => {
    if (!(error instanceof FlotillaError) || error.code !== 'DATA_LOSS') throw error;
    damages.push(error.message);
  };
  await folder.readCheckpoint().catch(note);
  const backup = summaryOf(path, manifest);
  let before: LogTail = manifest.begin;
  let bytes = 0;
  for (const file of manifest.files) {
    await folder.readRecords(file, before).catch(note);
    before = file.tail;
    bytes += file.bytes;
    onProgress?.({ bytes, of: backup.bytes });
  }
  return { backup, damages };
}

export function summaryOf(directory: string, manifest: BackupManifest): BackupSummary {
  const { stream, clusterId, incarnation, takenAt, confirmed, begin, files } = manifest;
  const tail = tailOf(manifest);
  return {
    directory,
    stream,
    clusterId,
    incarnation,
    takenAt,
    confirmed,
    firstIndex: begin.index + 1,
    lastIndex: tail.index,
    lastTerm: tail.term,
    firstCounter: begin.nextCounter,
    lastCounter: tail.nextCounter - 1,
    files: files.length,
    bytes: files.reduce((sum, { bytes }) => sum + bytes, 0),
  };
}

/** Adds advice for the operator to a rejection from the server. `manifest` is undefined during the first backup. */
function withAdvice(error: FlotillaError, path: string, manifest: BackupManifest | undefined): FlotillaError {
  if (error.code === 'POSITION_REMOVED' && manifest === undefined) {
    const message = `retention removed records while the first backup into ${path} copied them: run it again`;
    return new FlotillaError(error.code, `${message} (${error.message})`, { cause: error });
  }
  const why = {
    POSITION_MISMATCH:
      `the stream does not continue the backup in ${path}: ` +
      'it was restored or recovered since, or belongs to another cluster',
    POSITION_REMOVED: `retention has deleted records that are not yet in the backup in ${path}`,
  } as const;
  if (error.code !== 'POSITION_MISMATCH' && error.code !== 'POSITION_REMOVED') return error;
  const message = `${why[error.code]}: begin a new backup in an empty directory, and keep this one (${error.message})`;
  return new FlotillaError(error.code, message, { cause: error });
}

function unwritable(error: unknown, path: string): FlotillaError {
  const message = `the backup in ${path} could not be written and is unchanged: ${messageOf(error)}`;
  return new FlotillaError('INTERNAL', message, { cause: error });
}

export interface BackupWriterOptions {
  readonly folder: BackupFolder;
  readonly subject: Pick<BackupManifest, 'stream' | 'clusterId' | 'incarnation'>;
  /** The encoded snapshot before the first record. Needed only if the directory has no backup yet. */
  readonly checkpoint: Uint8Array | undefined;
  /** Default: `LIMITS.backupFileBytes`. */
  readonly fileBytes?: number;
}

/**
 * Appends records to a backup. The manifest is rewritten after each file, so an interruption leaves a valid, shorter
 * backup that the next run continues.
 */
export class BackupWriter {
  private readonly folder: BackupFolder;
  private readonly fileBytes: number;
  private buffer = Buffer.alloc(0);
  private used = 0;
  /** The log position before the records in `buffer`. */
  private before: LogTail;
  private tail: LogTail;
  private manifest: Omit<BackupManifest, 'takenAt'>;
  /** The last file, if its records have been loaded into `buffer` to be merged into the next one. */
  private superseded: RecordsFile | undefined;

  private constructor(
    { folder, fileBytes = LIMITS.backupFileBytes }: BackupWriterOptions,
    manifest: Omit<BackupManifest, 'takenAt'>,
  ) {
    this.folder = folder;
    this.fileBytes = fileBytes;
    this.manifest = manifest;
    this.tail = tailOf(manifest);
    this.before = this.tail;
  }

  static async begin(options: BackupWriterOptions): Promise<BackupWriter> {
    const { folder, subject, checkpoint } = options;
    await folder.removeLeftovers();
    const { manifest } = folder;
    if (manifest !== undefined) {
      const writer = new BackupWriter(options, manifest);
      await writer.mergeSmallLastFile();
      return writer;
    }
    if (checkpoint === undefined)
      throw new FlotillaError('INTERNAL', 'cannot start a new backup without an initial checkpoint');
    await replaceFile(folder.disk, join(folder.path, CHECKPOINT), checkpoint);
    const { before, state } = decodeCheckpoint(checkpoint);
    const version = isLegacyState(state) ? VERSION_4 : versionRequiredByState(StreamMachine.decode(state));
    return new BackupWriter(options, {
      format: guardFormatOf(version),
      ...subject,
      confirmed: false,
      begin: before,
      checkpoint: { name: CHECKPOINT, bytes: checkpoint.byteLength, sha256: sha256Hex(checkpoint) },
      files: [],
    });
  }

  /** Adds the next record. Returns a promise, which the caller must await, if a full file is being written. */
  add(record: LogRecord): Promise<void> | undefined {
    const { bytes } = record;
    this.manifest = guardedFor(this.manifest, versionRequiredByRecord(record));
    if (this.used > 0 && this.used + bytes.byteLength > this.fileBytes)
      return this.flush(false).then(() => this.add(record));
    this.tail = tailAfter(record);
    if (record.kind === 'erasure') this.manifest = { ...this.manifest, erasureIndex: record.index };
    if (bytes.byteLength > this.fileBytes) return this.writeFile(bytes, false);
    this.collect(bytes);
    return undefined;
  }

  /** Writes the remaining records and the manifest durably. */
  async finish(confirmed: boolean): Promise<BackupManifest> {
    const isNamed = await this.flush(confirmed);
    if (!isNamed) await this.updateManifest(this.manifest.files, confirmed);
    await this.folder.removeLeftovers();
    return this.folder.requireManifest();
  }

  /** The buffer grows on demand, because a cluster backup may have thousands of small streams. */
  private collect(bytes: Uint8Array): void {
    const needed = this.used + bytes.byteLength;
    if (needed > this.buffer.byteLength)
      this.buffer = Buffer.concat([this.buffer.subarray(0, this.used)], Math.min(this.fileBytes, 4 * needed));
    this.buffer.set(bytes, this.used);
    this.used = needed;
  }

  /** Merges a small last file into the next one, so that frequent backups do not create many small files. */
  private async mergeSmallLastFile(): Promise<void> {
    const last = this.manifest.files.at(-1);
    if (last === undefined || last.bytes > this.fileBytes / 4) return;
    const before = tailOf({ ...this.manifest, files: this.manifest.files.slice(0, -1) });
    for (const { bytes } of await this.folder.readRecords(last, before)) this.collect(bytes);
    this.before = before;
    this.superseded = last;
  }

  /** Writes the buffered records. Returns false if none of them are new. */
  private async flush(confirmed: boolean): Promise<boolean> {
    const isNew = this.used > 0 && this.superseded?.tail.index !== this.tail.index;
    if (isNew) await this.writeFile(this.buffer.subarray(0, this.used), confirmed);
    this.used = 0;
    this.before = this.tail;
    this.superseded = undefined;
    return isNew;
  }

  private async writeFile(content: Uint8Array, confirmed: boolean): Promise<void> {
    const name = recordsFileName(this.before.index + 1, this.tail.index);
    await replaceFile(this.folder.disk, join(this.folder.path, name), content);
    const kept = this.manifest.files.filter((file) => file !== this.superseded);
    this.before = this.tail;
    await this.updateManifest(
      [...kept, { name, bytes: content.byteLength, sha256: sha256Hex(content), tail: this.tail }],
      confirmed,
    );
  }

  private async updateManifest(files: readonly RecordsFile[], confirmed: boolean): Promise<void> {
    this.manifest = { ...this.manifest, files, confirmed };
    await this.folder.writeManifest({ ...this.manifest, takenAt: new Date().toISOString() });
  }
}
