import { join, resolve } from 'node:path';
import { FlotillaError, finish } from '../../base/index.ts';
import { type Checkpoint, decodeCheckpoint, type LogRecord, type LogTail, sha256Hex } from '../../codecs/index.ts';
import { isObjectUrl } from '../../object-store/index.ts';
import { BASELINE } from '../../operations/index.ts';
import { Ancestry, type CounterGap, type CounterRange, type LinkExtent } from '../../state-machines/stream/index.ts';
import { lockDirectory, makeDirectories } from '../../storage/directory/index.ts';
import {
  type Disk,
  guardedFor,
  guardedVersionOf,
  NEWEST_GUARD_FORMAT,
  readCheckedFile,
  replaceCheckedFile,
} from '../../storage/disk/index.ts';
import { nodeDisk } from '../../storage/level/index.ts';
import type { BackedUpRun, BackedUpStream, StreamIdentity } from '../model/backed-up-stream.ts';
import { corruptionError, openingChunk, piecesOfChunk } from '../model/chunks.ts';

const MANIFEST = 'manifest';
const RECORDS_PREFIX = 'records-';
const LOCK = 'lock';
export const CHECKPOINT = 'checkpoint';

/** The expected name, size and hash of a backup file. */
export interface BackupFile {
  readonly name: string;
  readonly bytes: number;
  /** 64 hexadecimal digits. */
  readonly sha256: string;
}

/** A file of consecutive records, each with its envelope. */
export interface RecordsFile extends BackupFile {
  /** The position of the file's last record. Its first record continues the previous file. */
  readonly tail: LogTail;
}

/** Lists a backup's contents. Unlisted files are ignored. */
export interface BackupManifest {
  /** The format number, which keeps older releases from misreading the backup; see `guardFormatOf`. Default: 1. */
  readonly format?: number;
  readonly stream: string;
  /** The cluster id and the incarnation have 32 hexadecimal digits each. */
  readonly clusterId: string;
  readonly incarnation: string;
  /** The time at which the manifest was written, in ISO 8601. */
  readonly takenAt: string;
  /** True if a majority confirmed that the copy includes all previously acknowledged events. */
  readonly confirmed: boolean;
  /** The log position before the first record; equal to the checkpoint's `before`. */
  readonly begin: LogTail;
  readonly checkpoint: BackupFile;
  readonly files: readonly RecordsFile[];
  /**
   * `erasureIndex` is the log index of the last erasure record in the files, and `purgedThrough` that of the last
   * erasure applied to them. Each is absent if there is none.
   */
  readonly erasureIndex?: number;
  readonly purgedThrough?: number;
  /** Where a purge finds the tags that were added to events. */
  readonly links?: readonly LinkExtent[];
  /** Files that were merged into others, and when. A mirror with an older manifest still needs them. */
  readonly retired?: readonly { readonly name: string; readonly atMs: number }[];
  /** The events that retention removed before they were copied. */
  readonly missed?: readonly CounterRange[];
  /** The directories beside this one that hold the stream before a gap, oldest first. */
  readonly earlier?: readonly string[];
  readonly forks?: readonly CounterGap[];
}

/**
 * The directory with one run of a stream:
 *
 *     manifest               a checked file that lists the backup's files
 *     checkpoint             the snapshot before the first record, in its wire format
 *     records-<from>-<to>    records; the first and last index have 16 digits each
 *     lock/                  locked while a backup is being written
 *
 * A file that an erasure has replaced has the first 16 digits of its hash appended to its name.
 *
 * Files are never modified. Each is written under a temporary name, fsynced and renamed, and becomes part of the backup
 * once the manifest lists it. A crash therefore leaves a valid backup, either the previous one or a later one.
 */
export class BackupFolder implements BackedUpRun, StreamIdentity {
  readonly path: string;
  readonly disk: Disk;
  private current: BackupManifest | undefined;

  private constructor(path: string, disk: Disk, manifest: BackupManifest | undefined) {
    this.path = path;
    this.disk = disk;
    this.current = manifest;
  }

  /** `manifest` is undefined if the directory has no backup yet. Throws DATA_LOSS if the manifest is corrupt. */
  static async open(path: string, disk: Disk = nodeDisk): Promise<BackupFolder> {
    return new BackupFolder(
      path,
      disk,
      await readCheckedFile<BackupManifest>(disk, join(path, MANIFEST), NEWEST_GUARD_FORMAT),
    );
  }

  get manifest(): BackupManifest | undefined {
    return this.current;
  }

  get incarnation(): string {
    return this.requireManifest().incarnation;
  }

  get ancestry(): Ancestry {
    return new Ancestry(this.requireManifest().forks ?? []);
  }

  get begin(): LogTail {
    return this.requireManifest().begin;
  }

  get tail(): LogTail {
    return tailOf(this.requireManifest());
  }

  get erasureIndex(): number {
    return this.requireManifest().erasureIndex ?? 0;
  }

  get version(): number {
    return guardedVersionOf(this.requireManifest());
  }

  get mayHaveAddedTags(): boolean {
    return this.requireManifest().links !== undefined;
  }

  /** Returns the manifest. Throws INVALID_ARGUMENT if there is none. */
  requireManifest(): BackupManifest {
    if (this.current !== undefined) return this.current;
    throw new FlotillaError('INVALID_ARGUMENT', `${this.path} is not a backup: the file "${MANIFEST}" is missing`);
  }

  /**
   * Durably replaces the manifest. The files that it lists must already be durable. The format of an older manifest is
   * raised in the same step, so its release cannot open the files that were added.
   */
  async writeManifest(manifest: BackupManifest): Promise<void> {
    const guarded = guardedFor(manifest, BASELINE.version);
    await replaceCheckedFile(this.disk, join(this.path, MANIFEST), guarded);
    this.current = guarded;
  }

  /** Removes replaced files that are no longer retired, and those that an interrupted backup left behind. */
  async removeLeftovers(): Promise<void> {
    const { checkpoint, files = [], retired = [] } = this.current ?? {};
    const names = new Set(await this.disk.list(this.path));
    const listed = [...(checkpoint ? [checkpoint] : []), ...files];
    const kept = new Set(listed.map(({ name }) => (names.has(name) ? name : replacementOf(name, [...names]))));
    for (const { name } of retired) kept.add(name);
    for (const name of names) {
      if (name !== LOCK && isBackupFileName(name) && !kept.has(name)) await this.disk.remove(join(this.path, name));
    }
  }

  /** Opens the stream whose last run this is. Earlier runs may have been deleted. */
  async stream(): Promise<BackedUpStream<BackupFolder>> {
    const { earlier = [], incarnation } = this.requireManifest();
    const named: BackupFolder[] = [];
    for (const name of earlier) named.push(await BackupFolder.open(join(this.path, '..', name), this.disk));
    const runs = named.filter(({ path, manifest }) => path !== this.path && manifest?.incarnation === incarnation);
    return { incarnation, ancestry: this.ancestry, runs: [...runs, this] };
  }

  async checkpoint(): Promise<Checkpoint> {
    const { checkpoint, begin } = this.requireManifest();
    const decoded = decodeCheckpoint(await this.readWhole(checkpoint));
    if (decoded.before.index !== begin.index || decoded.before.checksum !== begin.checksum)
      throw this.corruptionError(checkpoint, 'it does not match the first record');
    return decoded;
  }

  /** Reads and verifies a file's records. The first must continue `before`. */
  async readRecords(file: RecordsFile, before: LogTail): Promise<LogRecord[]> {
    const content = await this.readWhole(file);
    return finish(openingChunk(join(this.path, file.name), content, { before, tail: file.tail }));
  }

  /** Yields all records in order. Each file's digest is verified before its first record. */
  async *records(): AsyncGenerator<LogRecord[], void, undefined> {
    const { begin, files } = this.requireManifest();
    let before = begin;
    for (const file of files) {
      yield* piecesOfChunk(join(this.path, file.name), await this.readWhole(file), { before, tail: file.tail });
      before = file.tail;
    }
  }

  private async readWhole(file: BackupFile): Promise<Uint8Array> {
    const content = await this.disk.readFile(join(this.path, file.name));
    if (content === undefined) return await this.readReplacement(file);
    if (content.byteLength !== file.bytes)
      throw this.corruptionError(file, `it has ${content.byteLength} bytes instead of ${file.bytes}`);
    if (sha256Hex(content) !== file.sha256) throw this.corruptionError(file, 'its SHA-256 does not match the manifest');
    return content;
  }

  /** A purge deletes files at once, so a mirror can have a file's replacement before it has the new manifest. */
  private async readReplacement(file: BackupFile): Promise<Uint8Array> {
    const name = replacementOf(file.name, await this.disk.list(this.path));
    const content = name === undefined ? undefined : await this.disk.readFile(join(this.path, name));
    if (content !== undefined && name?.endsWith(sha256Hex(content).slice(0, 16))) return content;
    throw this.corruptionError(file, 'it is missing');
  }

  private corruptionError(file: BackupFile, what: string): FlotillaError {
    return corruptionError(join(this.path, file.name), what);
  }
}

function replacementOf(name: string, names: readonly string[]): string | undefined {
  const [stem] = /^(checkpoint|records-\d+-\d+)/.exec(name) ?? [name];
  return names.find((each) => each.startsWith(`${stem}-`) && !each.endsWith('.tmp'));
}

export function recordsFileName(from: number, to: number): string {
  return `${RECORDS_PREFIX}${String(from).padStart(16, '0')}-${String(to).padStart(16, '0')}`;
}

/** Returns the position of a backup's last record. */
export function tailOf({ begin, files }: Pick<BackupManifest, 'begin' | 'files'>): LogTail {
  return files.at(-1)?.tail ?? begin;
}

/**
 * Creates the directory if necessary, and locks it until the result is disposed of. Throws INVALID_ARGUMENT if it is
 * in use, or if it is neither empty nor a backup.
 */
export async function lockBackupFolder(path: string): Promise<AsyncDisposable> {
  await makeDirectories(path);
  const names = await nodeDisk.list(path);
  const foreign = names.includes(MANIFEST) ? undefined : names.find((name) => !isBackupFileName(name));
  if (foreign !== undefined)
    throw new FlotillaError(
      'INVALID_ARGUMENT',
      `${path} is not a backup and contains ${JSON.stringify(foreign)}; specify an empty or new directory`,
    );
  const lock = await lockDirectory(join(path, LOCK));
  if (lock === undefined) throw new FlotillaError('INVALID_ARGUMENT', `another backup to ${path} is in progress`);
  return lock;
}

/** A URL would otherwise become a local directory, such as `s3:/bucket`, and look like a backup in the bucket. */
export function backupPathOf(directory: string): string {
  if (!isObjectUrl(directory)) return resolve(directory);
  throw new FlotillaError(
    'INVALID_ARGUMENT',
    'directory: expected a path, not a URL. To back up to a bucket, start the nodes with --backup-url',
  );
}

/** Whether an interrupted first backup could have left a file with this name. */
function isBackupFileName(name: string): boolean {
  return (
    name === LOCK ||
    /^checkpoint(-[0-9a-f]{16})?$/.test(name) ||
    name.startsWith(RECORDS_PREFIX) ||
    name.endsWith('.tmp')
  );
}
