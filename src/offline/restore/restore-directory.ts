/** Selects what to restore from the directory that `flotilla backup` wrote. */

import { resolve } from 'node:path';
import {
  BackupFolder,
  type BackupList,
  clustersByFolder,
  type ListedStream,
  nameOfListed,
  readBackupList,
  runOfFolder,
  summaryOfList,
} from '../../backup/directory/index.ts';
import { lastSearchedBy, lastShared, sharedRemoval } from '../../backup/index.ts';
import { FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';
import type { Removal } from '../../state-machines/stream/index.ts';
import { unlessDataLoss } from '../../storage/disk/index.ts';
import { summaryOf } from '../backup/backup.ts';
import { erasedIn } from '../backup/directory-purge.ts';
import { restoredMs, successorFolders } from '../backup/directory-relatives.ts';
import { type RestorePoint, timeOf } from './restore-point.ts';
import {
  isNamed,
  type RestoreSelection,
  type RestoreSource,
  type RestoreWarnings,
  type SourceLog,
  selectRun,
  unknownStream,
} from './restore-source.ts';

export async function openDirectory(
  selection: RestoreSelection,
  warnings: RestoreWarnings,
  into?: string,
): Promise<RestoreSource> {
  const { sourceStream = into, point } = selection;
  const directory = resolve(selection.backupDirectory);
  let isUnreadable = false;
  const list = await readBackupList(directory).catch(async (error: unknown): Promise<BackupList> => {
    warnings.tolerate(error, 'all streams in the directory are restored, also deleted ones, but no accounts');
    isUnreadable = true;
    return { streams: newestByName(await unlisted(directory, { streams: [] })) };
  });
  if (list === undefined) {
    const log = await logOf(await BackupFolder.open(directory), point, warnings);
    if (isNamed(log.summary.stream, selection.sourceStream ?? log.summary.stream)) return { logs: [log] };
    throw invalidArgument(`${directory} is a backup of stream ${log.summary.stream}, not of ${sourceStream}`);
  }
  const open = async (listed: ListedStream): Promise<SourceLog> => {
    const log = await listedLog(directory, listed, selection, warnings);
    return list.streams.includes(listed) ? log : await withLaterErasures(log, warnings);
  };
  const throughMs = timeOf(point);
  const deleted = throughMs === undefined && sourceStream === undefined ? [] : await unlisted(directory, list);
  const streams = throughMs === undefined ? list.streams : await streamsAt(directory, list, deleted, throughMs);
  if (sourceStream !== undefined) {
    const listed = [...deleted, ...streams].findLast((each) => isNamed(nameOfListed(each), sourceStream));
    if (listed === undefined) throw unknownStream(directory, sourceStream, [...streams, ...deleted].map(nameOfListed));
    return { logs: [await open(listed)] };
  }
  if (throughMs !== undefined) warnOfDeleted(deleted, streams, throughMs, warnings);
  const logs: SourceLog[] = [];
  for (const listed of streams) {
    const leftOut = (error: unknown) => warnings.tolerate(error, `stream ${nameOfListed(listed)} is left out`);
    const log = await open(listed).catch(leftOut);
    if (log !== undefined) logs.push(log);
  }
  const nodes = Math.max(1, ...list.streams.map(({ replicas }) => replicas));
  return {
    logs,
    cluster: { summary: summaryOfList(list), accounts: list.accounts, nodes, mayHaveHadAccounts: isUnreadable },
  };
}

/** A stream that was deleted between two runs of the backup. */
interface DeletedStream extends ListedStream {
  readonly seenMs: number;
  /** The first run that lacked it. Releases before 0.4.0 did not record this. */
  readonly missedMs: number | undefined;
}

/** Returns the stream backups that the latest run did not update, oldest first. */
async function unlisted(directory: string, list: BackupList): Promise<DeletedStream[]> {
  const current = new Set(list.streams.map(({ folder }) => runOfFolder(folder).first));
  const clusters = await clustersByFolder(directory);
  const found: DeletedStream[] = [];
  for (const [folder, clusterId] of clusters) {
    const { first, run } = runOfFolder(folder);
    if (current.has(first) || clusters.has(`${first}.${run + 1}`) || clusterId !== (list.clusterId ?? clusterId))
      continue;
    const { takenAt } = (await BackupFolder.open(resolve(directory, folder))).requireManifest();
    const noted = list.deleted?.find((each) => each.folder === folder);
    const missedMs = noted && Date.parse(noted.noticedAt);
    found.push({ folder, replicas: 0, ...noted, seenMs: Date.parse(takenAt), missedMs });
  }
  return found.sort((a, b) => a.seenMs - b.seenMs);
}

function newestByName(streams: readonly ListedStream[]): ListedStream[] {
  return [...new Map(streams.map((listed) => [nameOfListed(listed).toLowerCase(), listed])).values()];
}

/** Adds the streams that may have been deleted after a time. Each replaces a namesake that began after that time. */
async function streamsAt(
  directory: string,
  list: BackupList,
  deleted: readonly DeletedStream[],
  throughMs: number,
): Promise<ListedStream[]> {
  const hadBegun = async ({ folder }: ListedStream): Promise<boolean> =>
    ((await unlessDataLoss(firstTimeOf(resolve(directory, runOfFolder(folder).first)))) ?? 0) <= throughMs;
  // A restored stream has records from before it existed. Prefer it only if it came from a longer backup.
  const isRestoredLater = async (namesake: ListedStream, candidate: ListedStream): Promise<boolean> => {
    const restored = await unlessDataLoss(BackupFolder.open(resolve(directory, namesake.folder)));
    if (restored?.manifest === undefined || restoredMs(restored) <= throughMs) return false;
    const original = await BackupFolder.open(resolve(directory, candidate.folder));
    return lastShared(restored, original) < original.tail.nextCounter;
  };
  let streams = [...list.streams];
  for (const candidate of deleted.toReversed()) {
    if ((candidate.missedMs ?? candidate.seenMs) < throughMs || !(await hadBegun(candidate))) continue;
    const namesake = streams.find((listed) => isNamed(nameOfListed(listed), nameOfListed(candidate)));
    if (namesake === undefined || !(await hadBegun(namesake)) || (await isRestoredLater(namesake, candidate)))
      streams = newestByName([...streams, candidate]);
  }
  return streams;
}

/** The earliest time at which a stream is known to have existed. */
async function firstTimeOf(path: string): Promise<number> {
  const folder = await BackupFolder.open(path);
  for await (const records of folder.records()) for (const { timeMs } of records) if (timeMs > 0) return timeMs;
  return Date.parse(folder.requireManifest().takenAt);
}

function warnOfDeleted(
  deleted: readonly DeletedStream[],
  restored: readonly ListedStream[],
  throughMs: number,
  warnings: RestoreWarnings,
): void {
  for (const stream of deleted.filter(({ seenMs }) => seenMs < throughMs)) {
    const what = `stream ${nameOfListed(stream)} was deleted after ${new Date(stream.seenMs).toISOString()}`;
    if (restored.includes(stream)) warnings.add(`${what}, possibly before the restore point. It is restored`);
    else if (stream.missedMs === undefined)
      warnings.add(`${what}, and is left out. To get it back, restore the subdirectory ${stream.folder} with --into`);
  }
}

/** Adds the erasures of the streams that have replaced a deleted one. */
async function withLaterErasures(log: SourceLog, warnings: RestoreWarnings): Promise<SourceLog> {
  const { directory, stream } = log.summary;
  const folder = await BackupFolder.open(directory);
  const onUnreadable = (error: unknown) =>
    warnings.tolerate(error, `erased events of stream ${stream} may be restored`);
  const successors = await successorFolders(folder);
  const removals: Removal[] = [];
  for (const successor of successors)
    for (const run of (await successor.stream()).runs) {
      const erased = await erasedIn(run, onUnreadable, 0);
      if (erased !== undefined) removals.push(sharedRemoval(folder, run, erased));
    }
  return { ...log, laterErasures: removals, lastSearched: lastSearchedBy(folder, successors) };
}

async function listedLog(
  directory: string,
  { folder, replicas, wantedReplicas, initialSettings }: ListedStream,
  { point }: RestoreSelection,
  warnings: RestoreWarnings,
): Promise<SourceLog> {
  const backup = await BackupFolder.open(resolve(directory, folder));
  if (backup.manifest === undefined)
    throw new FlotillaError('DATA_LOSS', `${resolve(backup.path, 'manifest')} is missing`);
  const log = await logOf(backup, point, warnings);
  // Older backups record only the actual replica count, which may be low because the cluster was small.
  return {
    ...log,
    initialSettings,
    wantedReplicas: wantedReplicas ?? Math.max(replicas, LIMITS.streamReplicasDefault),
  };
}

async function logOf(
  newest: BackupFolder,
  point: RestorePoint | undefined,
  warnings: RestoreWarnings,
): Promise<SourceLog> {
  const { stream } = newest.requireManifest();
  const folder = point === undefined ? newest : selectRun(stream, (await newest.stream()).runs, point, warnings);
  return {
    summary: summaryOf(folder),
    version: folder.version,
    pending: await erasedIn(folder, (error) =>
      warnings.tolerate(error, `erased events of stream ${stream} may be restored`),
    ),
    checkpoint: () => folder.checkpoint(),
    records: () => folder.records(),
  };
}
