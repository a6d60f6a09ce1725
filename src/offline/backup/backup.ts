import { resolve } from 'node:path';
import {
  BackupFolder,
  type BackupManifest,
  BackupWriter,
  backupPathOf,
  lockBackupFolder,
  tailOf,
} from '../../backup/directory/index.ts';
import { type BackedUpRun, type BackupGap, gapOf } from '../../backup/index.ts';
import { FlotillaError, messageOf } from '../../base/index.ts';
import type { FlotillaClient, LogStart } from '../../client/index.ts';
import { warnIfRejected } from '../../client/options/index.ts';
import type { LogTail } from '../../codecs/index.ts';
import { type Ancestry, without } from '../../state-machines/stream/index.ts';
import { extentOf } from '../counter-extent.ts';
import type { LogClient } from '../log-client.ts';
import { purgeBackup } from './directory-purge.ts';

/** Summarizes a backup's contents. */
export interface BackupSummary
  extends Pick<BackupManifest, 'stream' | 'clusterId' | 'incarnation' | 'takenAt' | 'confirmed'> {
  readonly directory: string;
  /** The first log index. `lastIndex` is the commit index at the time of the backup. */
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The first event counter. It exceeds `lastCounter` if the backup has no events. */
  readonly firstCounter: number;
  readonly lastCounter: number;
  /** The number of counters in that range that a restore or recovery skipped. Absent if there are none. */
  readonly skippedCounters?: number;
  readonly files: number;
  readonly bytes: number;
  /** The events that retention removed before they were backed up. Absent if there are none. */
  readonly gaps?: readonly BackupGap[];
}

export interface BackupOptions {
  readonly client: LogClient;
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
  /** The gaps that arose since the previous run. Absent if there are none. */
  readonly addedGaps?: readonly BackupGap[];
}

/**
 * Creates or incrementally updates a backup of a live stream. Rejects with INVALID_ARGUMENT if the directory has other
 * contents, and with POSITION_MISMATCH or POSITION_REMOVED if the stream does not continue the backup.
 *
 * @example
 * await backUp({ client, stream: 'orders', directory: '/backups/orders' });
 */
export function backUp(options: BackupOptions): Promise<BackupRun> {
  return backUpAfter(undefined, options);
}

/** `previous` is the backup that the new one continues after a gap. They must be in the same directory. */
export async function backUpAfter(previous: BackupFolder | undefined, options: BackupOptions): Promise<BackupRun> {
  const { stream, directory } = options;
  const path = backupPathOf(directory);
  await using _lock = await lockBackupFolder(path);
  let manifest: BackupManifest | undefined;
  try {
    const folder = await BackupFolder.open(path);
    manifest = folder.manifest;
    if (manifest !== undefined && manifest.stream.toLowerCase() !== stream.toLowerCase())
      throw new FlotillaError(
        'INVALID_ARGUMENT',
        `${path} is a backup of stream ${manifest.stream}: use another directory for ${stream}`,
      );
    const added = await copyLog(folder, previous, options);
    const purgedEvents = await purgeBackup(folder);
    const backup = summaryOf(folder);
    if (backup.confirmed) await (options.client as Partial<FlotillaClient>).recordBackup?.(backup);
    const before = manifest ?? previous?.manifest;
    const addedGaps = before ? without(folder.requireManifest().missed ?? [], before.missed ?? []).map(gapOf) : [];
    return { backup, ...added, ...(purgedEvents > 0 && { purgedEvents }), ...(addedGaps.length > 0 && { addedGaps }) };
  } catch (error) {
    throw error instanceof FlotillaError ? withAdvice(error, path, manifest) : unwritable(error, path);
  }
}

async function copyLog(
  folder: BackupFolder,
  previous: BackupFolder | undefined,
  { client, stream, onProgress }: BackupOptions,
): Promise<Pick<BackupRun, 'addedRecords' | 'addedBytes'>> {
  const added = { addedRecords: 0, addedBytes: 0 };
  for (;;) {
    const { manifest } = folder;
    const after = manifest === undefined ? undefined : { tail: tailOf(manifest), incarnation: manifest.incarnation };
    let run: { readonly start: LogStart; readonly writer: BackupWriter } | undefined;
    let lastErasure = 0;
    for await (const part of client.readLog({ stream, after })) {
      if (part.kind === 'start') {
        const { start } = part;
        const { clusterId, incarnation, checkpoint, activeVersion } = start;
        const subject = { stream, clusterId, incarnation };
        run = { start, writer: await BackupWriter.begin({ folder, subject, checkpoint, activeVersion, previous }) };
        continue;
      }
      if (run === undefined) throw new FlotillaError('INTERNAL', 'received records before their checkpoint');
      for (const record of part.records) {
        const full = run.writer.add(record);
        if (full !== undefined) await full;
        added.addedBytes += record.bytes.byteLength;
        lastErasure = Math.max(lastErasure, record.purgedBy ?? 0);
      }
      added.addedRecords += part.records.length;
      const index = part.records.at(-1)?.index ?? 0;
      warnIfRejected('onProgress', onProgress?.({ bytes: added.addedBytes, index, through: run.start.throughIndex }));
    }
    if (run === undefined) throw new FlotillaError('INTERNAL', 'the log transfer ended before any data arrived');
    await run.writer.finish(run.start.confirmed);
    // Repeat the transfer if an erasure ran during it, because its blanks look like a gap until its record is
    // copied too.
    if (lastErasure <= run.start.throughIndex) return added;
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
  await folder.checkpoint().catch(note);
  const backup = summaryOf(folder);
  let before: LogTail = manifest.begin;
  let bytes = 0;
  for (const file of manifest.files) {
    await folder.readRecords(file, before).catch(note);
    before = file.tail;
    bytes += file.bytes;
    warnIfRejected('onProgress', onProgress?.({ bytes, of: backup.bytes }));
  }
  return { backup, damages };
}

export function summaryOf(folder: BackupFolder): BackupSummary {
  const { stream, clusterId, incarnation, takenAt, confirmed, files, missed = [] } = folder.requireManifest();
  return {
    directory: folder.path,
    stream,
    clusterId,
    incarnation,
    takenAt,
    confirmed,
    ...extentOfRun(folder.ancestry, folder),
    files: files.length,
    bytes: files.reduce((sum, { bytes }) => sum + bytes, 0),
    ...(missed.length > 0 && { gaps: missed.map(gapOf) }),
  };
}

export function extentOfRun(
  ancestry: Ancestry,
  { begin, tail }: BackedUpRun,
): Pick<BackupSummary, 'firstIndex' | 'lastIndex' | 'lastTerm'> & ReturnType<typeof extentOf> {
  const counters = extentOf(
    ancestry,
    ancestry.firstFrom(begin.nextCounter),
    ancestry.lastThrough(tail.nextCounter - 1),
  );
  return { firstIndex: begin.index + 1, lastIndex: tail.index, lastTerm: tail.term, ...counters };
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
