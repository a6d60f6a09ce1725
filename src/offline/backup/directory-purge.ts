/** Removes erased events from the files of a backup directory. */
import { join } from 'node:path';
import {
  type BackupFile,
  BackupFolder,
  CHECKPOINT,
  lockBackupFolder,
  recordsFileName,
} from '../../backup/directory/index.ts';
import { mayHoldErased, purgeCheckpoint, purgingChunk, sharedRemoval } from '../../backup/index.ts';
import { CounterSet, finish, logIndex } from '../../base/index.ts';
import { encodeCheckpoint, type LogRecord, sha256Hex } from '../../codecs/index.ts';
import type { Erased, Removal } from '../../state-machines/stream/index.ts';
import { replaceFile } from '../../storage/disk/index.ts';
import { countBlanks } from '../../stream/index.ts';
import { erasedBy } from '../erased-data.ts';
import { InheritedErasures } from '../inherited-erasures.ts';
import { ancestorFolders } from './directory-relatives.ts';

/**
 * Reads the erasures after a log index. By default, those are the ones that an interrupted backup has copied but not
 * applied to its files. If `onUnreadable` returns, that file is skipped.
 */
export async function erasedIn(
  folder: BackupFolder,
  onUnreadable?: (error: unknown) => undefined,
  after: number = folder.requireManifest().purgedThrough ?? 0,
): Promise<Erased | undefined> {
  return folder.erasureIndex <= after ? undefined : await erasedBy(recordsAfter(folder, after, onUnreadable));
}

async function* recordsAfter(
  folder: BackupFolder,
  after: number,
  onUnreadable?: (error: unknown) => undefined,
): AsyncGenerator<LogRecord, void, undefined> {
  const { begin, files } = folder.requireManifest();
  for (const [at, file] of files.entries()) {
    if (file.tail.index <= after) continue;
    for (const record of (await folder.readRecords(file, files[at - 1]?.tail ?? begin).catch(onUnreadable)) ?? [])
      if (record.index > after) yield record;
  }
}

/** Applies the erasures that a locked backup has copied to its older files. Returns the number of events removed. */
export async function purgeBackup(folder: BackupFolder): Promise<number> {
  const erased = await erasedIn(folder);
  if (erased === undefined) return 0;
  const removed = await rewriteRuns(folder, erased);
  for (const each of await ancestorFolders(folder)) {
    const shared = sharedRemoval(each, folder, erased);
    if (!shared.isEmpty) await removeFromAncestor(each, shared.with(await copiesOf(each, shared.counters)));
  }
  await folder.writeManifest({ ...folder.requireManifest(), purgedThrough: erased.through });
  return removed;
}

/** A replaced stream can have parked and due copies that its successor never had. */
async function copiesOf(folder: BackupFolder, counters: CounterSet): Promise<CounterSet> {
  const erasures = new InheritedErasures(counters, logIndex(0));
  for (const run of (await folder.stream()).runs)
    for await (const record of recordsAfter(run, 0)) erasures.observe(record);
  return erasures.foundCopies;
}

export async function removeFromAncestor({ path }: BackupFolder, removal: Removal): Promise<void> {
  await using _lock = await lockBackupFolder(path);
  const folder = await BackupFolder.open(path);
  await purgeBackup(folder);
  await removeEvents(folder, removal);
}

/** Removes events for which a locked backup has no erasure record. */
export async function removeEvents(folder: BackupFolder, removal: Removal): Promise<void> {
  await rewriteRuns(folder, removal.before(logIndex(folder.tail.index + 1)));
}

/** Also rewrites the earlier runs. */
async function rewriteRuns(folder: BackupFolder, erased: Erased): Promise<number> {
  let removed = 0;
  for (const { path } of (await folder.stream()).runs.slice(0, -1)) {
    await using _lock = await lockBackupFolder(path);
    const run = await BackupFolder.open(path);
    const own = (await erasedIn(run))?.counters ?? CounterSet.EMPTY;
    removed += await rewriteFiles(run, { ...erased, counters: CounterSet.union([erased.counters, own]) });
  }
  return removed + (await rewriteFiles(folder, erased));
}

/**
 * Returns the number of events removed. Each replacement gets a new name and is listed before the old file is deleted,
 * so the backup is always valid.
 */
async function rewriteFiles(folder: BackupFolder, erased: Erased): Promise<number> {
  const { begin, files, retired = [] } = folder.requireManifest();
  if (retired.length > 0) await folder.writeManifest({ ...folder.requireManifest(), retired: [] });
  const write = async (stem: string, content: Uint8Array): Promise<BackupFile> => {
    const sha256 = sha256Hex(content);
    const name = `${stem}-${sha256.slice(0, 16)}`;
    await replaceFile(folder.disk, join(folder.path, name), content);
    return { name, bytes: content.byteLength, sha256 };
  };
  const original = await folder.checkpoint();
  const checkpoint = purgeCheckpoint(original, erased);
  if (checkpoint !== original)
    await folder.writeManifest({
      ...folder.requireManifest(),
      checkpoint: await write(CHECKPOINT, encodeCheckpoint(checkpoint)),
    });

  let removed = 0;
  for (const [at, file] of files.entries()) {
    const { tail } = file;
    const before = files[at - 1]?.tail ?? begin;
    if (!mayHoldErased({ before, tail }, erased, folder.requireManifest())) continue;
    const records = await folder.readRecords(file, before);
    const purged = finish(purgingChunk(records, erased));
    if (purged === undefined) continue;
    for (const [position, record] of records.entries()) {
      const result = purged[position] ?? record;
      if (result !== record) removed += countBlanks(result) - countBlanks(record);
    }
    const stored = await write(
      recordsFileName(before.index + 1, tail.index),
      Buffer.concat(purged.map(({ bytes }) => bytes)),
    );
    const manifest = folder.requireManifest();
    await folder.writeManifest({ ...manifest, files: manifest.files.with(at, { tail, ...stored }) });
    await folder.removeLeftovers();
  }
  await folder.removeLeftovers();
  await folder.disk.syncDirectory(folder.path);
  return removed;
}
