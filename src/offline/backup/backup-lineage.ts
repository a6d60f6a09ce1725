/** Relates the subdirectories of a cluster backup after a stream was deleted and restored under its own name. */
import { basename, dirname, join } from 'node:path';
import { BackupFolder, STREAM_FOLDER } from '../../backup/directory/index.js';
import { lineageByIndex } from '../../backup/index.js';
import { CounterSet, LIMITS } from '../../base/index.js';
import { Ancestry, type Lineage, listedCounters } from '../../machine/stream/index.js';
import { unlessDataLoss } from '../../storage/disk/index.js';
import { timeOfFork } from '../ancestry-record.js';

export function lineageOf(folder: BackupFolder): Lineage {
  const { incarnation, forks = [] } = folder.requireManifest();
  return { incarnation, ancestors: new Ancestry(forks).ancestors };
}

/** The counter up to which two backups have the same events, or 0. */
export function lastShared(one: BackupFolder, other: BackupFolder): number {
  return listedCounters(lineageOf(one), [{ ...lineageOf(other), ranges: [[1, LIMITS.counterMax]] }]).last;
}

/** Returns the indexes among `records` of the `other` backup that identify the same record in `one`. */
export function sharedRecords(one: BackupFolder, other: BackupFolder, records = CounterSet.EMPTY): CounterSet {
  const byIndex = (folder: BackupFolder): Lineage => lineageByIndex(folder.requireManifest());
  return listedCounters(byIndex(one), [{ ranges: [...records.ranges()], ...byIndex(other) }]);
}

/** When the stream was last restored or recovered, or 0. */
export function restoredMs(folder: BackupFolder): number {
  const fork = folder.requireManifest().forks?.at(-1);
  return fork === undefined ? 0 : timeOfFork(fork);
}

/** The backups of the streams that this one has replaced. */
export async function predecessorsOf(folder: BackupFolder): Promise<BackupFolder[]> {
  if (restoredMs(folder) === 0) return [];
  return (await relativesOf(folder)).filter((each) => restoredMs(each) < restoredMs(folder));
}

/** The backups of the streams that have replaced this one. */
export async function successorsOf(folder: BackupFolder): Promise<BackupFolder[]> {
  return (await relativesOf(folder)).filter((each) => restoredMs(each) > restoredMs(folder));
}

/** A stream with another name is a copy, whose erasures do not affect the original. Returns only the newest parts. */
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
