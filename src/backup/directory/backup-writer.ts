import { basename, join } from 'node:path';
import { FlotillaError, LIMITS } from '../../base/index.ts';
import { decodeCheckpoint, type LogRecord, type LogTail, sha256Hex } from '../../codecs/index.ts';
import { Ancestry, withLinkExtent } from '../../state-machines/stream/index.ts';
import { guardedFor, guardedVersionOf, replaceFile } from '../../storage/disk/index.ts';
import { ChunkBuilder, checkpointNotesOf, unexplainedBlanks } from '../model/chunk-builder.ts';
import { planMerges } from '../model/chunks.ts';
import {
  type BackupFolder,
  type BackupManifest,
  CHECKPOINT,
  type RecordsFile,
  recordsFileName,
  tailOf,
} from './backup-folder.ts';

interface BackupWriterOptions {
  readonly folder: BackupFolder;
  readonly subject: Pick<BackupManifest, 'stream' | 'clusterId' | 'incarnation'>;
  /** The encoded snapshot before the first record. Needed only if the directory has no backup yet. */
  readonly checkpoint: Uint8Array | undefined;
  /** The cluster version that was active when the records were read. */
  readonly activeVersion: number;
  /** The backup that a new one continues after a gap. */
  readonly previous?: BackupFolder | undefined;
  /** Default: `LIMITS.backupFileBytes`. */
  readonly fileBytes?: number;
  /** Default: `Date.now`. */
  readonly utcMs?: () => number;
}

type Draft = Omit<BackupManifest, 'takenAt'>;

/**
 * Appends records to a backup directory. The manifest is rewritten after each file, so an interruption leaves a valid,
 * shorter backup that the next run continues.
 */
export class BackupWriter {
  private readonly folder: BackupFolder;
  private readonly fileBytes: number;
  private readonly utcMs: () => number;
  private readonly builder: ChunkBuilder;
  private manifest: Draft;

  private constructor(options: BackupWriterOptions, manifest: Draft) {
    this.folder = options.folder;
    this.fileBytes = options.fileBytes ?? LIMITS.backupFileBytes;
    this.utcMs = options.utcMs ?? Date.now;
    this.manifest = guardedFor(manifest, options.activeVersion);
    this.builder = new ChunkBuilder(tailOf(manifest), manifest.forks ?? [], this.fileBytes);
  }

  static async begin(options: BackupWriterOptions): Promise<BackupWriter> {
    const { folder, subject, checkpoint, previous } = options;
    await folder.removeLeftovers();
    if (folder.manifest !== undefined) return new BackupWriter(options, folder.manifest);
    if (checkpoint === undefined)
      throw new FlotillaError('INTERNAL', 'cannot start a new backup without an initial checkpoint');
    await replaceFile(folder.disk, join(folder.path, CHECKPOINT), checkpoint);
    const decoded = decodeCheckpoint(checkpoint);
    const { forks } = checkpointNotesOf(decoded);
    return new BackupWriter(options, {
      ...subject,
      confirmed: false,
      begin: decoded.before,
      checkpoint: { name: CHECKPOINT, bytes: checkpoint.byteLength, sha256: sha256Hex(checkpoint) },
      files: [],
      forks,
      ...(previous && continuing(previous, decoded.before, new Ancestry(forks))),
    });
  }

  /** Adds the next record. Returns a promise, which the caller must await, if a full file is being written. */
  add(record: LogRecord): Promise<void> | undefined {
    if (!this.builder.fits(record)) return this.commit(false).then(() => this.add(record));
    this.builder.add(record);
    return undefined;
  }

  /** Writes the remaining records and the manifest durably. */
  async finish(confirmed: boolean): Promise<BackupManifest> {
    const retired = this.manifest.retired?.filter(({ atMs }) => this.utcMs() - atMs < LIMITS.backupFileGraceMs);
    this.manifest = { ...this.manifest, ...(retired && { retired }) };
    await this.commit(confirmed);
    const { files, erasureIndex = 0, purgedThrough = 0 } = this.manifest;
    // Merge nothing while a purge is pending, because it would delete the merged files at once. Older files
    // are left as earlier releases wrote them.
    const recent = erasureIndex > purgedThrough ? [] : files.slice(-2 * LIMITS.backupSmallFiles);
    for (const group of planMerges(recent, this.fileBytes, LIMITS.backupSmallFiles)) {
      if (group.length === 1) continue;
      await this.merge(group);
      await this.commit(confirmed);
    }
    await this.folder.removeLeftovers();
    return this.folder.requireManifest();
  }

  private async commit(confirmed: boolean): Promise<void> {
    if (!this.builder.isEmpty) await this.writeChunk();
    await this.folder.writeManifest({ ...this.manifest, confirmed, takenAt: new Date(this.utcMs()).toISOString() });
  }

  private async writeChunk(): Promise<void> {
    const { content, notes } = this.builder.take(guardedVersionOf(this.manifest));
    const { before, tail, forks, erasures } = notes;
    const erasure = erasures?.at(-1);
    this.manifest = {
      ...this.manifest,
      files: [...this.manifest.files, await this.writeFile(before, tail, content)],
      missed: unexplainedBlanks(this.manifest.missed ?? [], notes),
      ...(erasure && { erasureIndex: erasure.index }),
      ...(forks && { forks }),
      ...(notes.links && { links: withLinkExtent(this.manifest.links, notes.links) }),
    };
  }

  private async merge(group: readonly RecordsFile[]): Promise<void> {
    const { begin, files, retired = [] } = this.manifest;
    const at = files.findIndex((file) => group.includes(file));
    const before = files[at - 1]?.tail ?? begin;
    const parts: Uint8Array[] = [];
    let tail = before;
    for (const file of group) {
      for (const { bytes } of await this.folder.readRecords(file, tail)) parts.push(bytes);
      ({ tail } = file);
    }
    this.manifest = {
      ...this.manifest,
      files: files.toSpliced(at, group.length, await this.writeFile(before, tail, Buffer.concat(parts))),
      retired: [...retired, ...group.map(({ name }) => ({ name, atMs: this.utcMs() }))],
    };
  }

  private async writeFile(before: LogTail, tail: LogTail, content: Uint8Array): Promise<RecordsFile> {
    const name = recordsFileName(before.index + 1, tail.index);
    await replaceFile(this.folder.disk, join(this.folder.path, name), content);
    return { name, bytes: content.byteLength, sha256: sha256Hex(content), tail };
  }
}

function continuing(previous: BackupFolder, begin: LogTail, ancestry: Ancestry): Pick<Draft, 'earlier' | 'missed'> {
  const manifest = previous.requireManifest();
  const { earlier = [], missed = [] } = manifest;
  const first = ancestry.firstFrom(tailOf(manifest).nextCounter);
  const last = ancestry.lastThrough(begin.nextCounter - 1);
  return { earlier: [...earlier, basename(previous.path)], missed: first > last ? missed : [...missed, [first, last]] };
}
