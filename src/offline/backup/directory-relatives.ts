/** Relates the subdirectories of a cluster backup after a stream was deleted and restored under its own name. */
import { basename, dirname, join } from 'node:path';
import { BackupFolder, STREAM_FOLDER } from '../../backup/directory/index.ts';
import { lastShared } from '../../backup/index.ts';
import { unlessDataLoss } from '../../storage/disk/index.ts';
import { timeOfGap } from '../ancestry-record.ts';

/** When the stream was last restored or recovered, or 0. */
export function restoredMs(folder: BackupFolder): number {
  const gap = folder.ancestry.counterGaps.at(-1);
  return gap === undefined ? 0 : timeOfGap(gap);
}

/** The backups of the streams that this one has replaced. */
export async function ancestorFolders(folder: BackupFolder): Promise<BackupFolder[]> {
  if (restoredMs(folder) === 0) return [];
  return (await relativesOf(folder)).filter((each) => restoredMs(each) < restoredMs(folder));
}

/** The backups of the streams that have replaced this one. */
export async function successorFolders(folder: BackupFolder): Promise<BackupFolder[]> {
  return (await relativesOf(folder)).filter((each) => restoredMs(each) > restoredMs(folder));
}

/** A stream with another name is a copy, whose erasures do not affect the original. Returns only the last runs. */
async function relativesOf(folder: BackupFolder): Promise<BackupFolder[]> {
  if (!STREAM_FOLDER.test(basename(folder.path))) return [];
  const { stream, clusterId } = folder.requireManifest();
  const directory = dirname(folder.path);
  const names = await folder.disk.list(directory);
  const relatives: BackupFolder[] = [];
  for (const name of names.filter((each) => each.toLowerCase().startsWith(`${stream.toLowerCase()}@`))) {
    const other = STREAM_FOLDER.test(name) ? await unlessDataLoss(BackupFolder.open(join(directory, name))) : undefined;
    if (other?.manifest?.clusterId === clusterId && lastShared(folder, other) > 0) relatives.push(other);
  }
  const continued = new Set(relatives.flatMap((each) => each.requireManifest().earlier ?? []));
  return relatives.filter(({ path }) => !continued.has(basename(path)));
}
