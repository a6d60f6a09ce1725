import { join, resolve } from 'node:path';
import { invalidArgument } from '../../base/index.ts';
import type { CatalogueCopy, CopiedStream } from '../../codecs/index.ts';
import { BASELINE } from '../../operations/index.ts';
import { lockDirectory, makeDirectories } from '../../storage/directory/index.ts';
import {
  guardFormatOf,
  NEWEST_GUARD_FORMAT,
  readCheckedFile,
  replaceCheckedFile,
  unlessDataLoss,
} from '../../storage/disk/index.ts';
import { nodeDisk } from '../../storage/level/index.ts';
import { BackupFolder } from './backup-folder.ts';

/** Stream names cannot contain `@`. */
const LIST = '@streams';
const LOCK = '@lock';
/** After a gap, a stream continues in a directory with the suffix `.2`, and so on. */
export const STREAM_FOLDER = /^[\w.-]+@[0-9a-f]{8}(\.\d+)?$/;

/** The index of a cluster backup. Release 0.1.0b wrote only `folder` and `replicas` of `streams`. */
export interface BackupList {
  readonly streams: readonly ListedStream[];
  /** Streams that existed, but have no backup. */
  readonly missing?: readonly ListedStream[];
  /** Streams that have a backup, with the time of the first run that no longer found them. */
  readonly deleted?: readonly (ListedStream & { readonly noticedAt: string })[];
  /** The names of the streams whose last backup failed. */
  readonly stale?: readonly string[];
  readonly clusterId?: string;
  /** The group 0 log index of the newest catalogue that was copied. */
  readonly index?: number;
  readonly confirmed?: boolean;
  readonly accounts?: CatalogueCopy['accounts'] & { readonly takenAt: string };
}

export interface ListedStream extends Pick<CopiedStream, 'wantedReplicas' | 'initialSettings'> {
  readonly folder: string;
  /** The number of replicas that the stream had. */
  readonly replicas: number;
}

/** Summarizes a cluster backup's accounts and missing streams. */
export interface ClusterBackupSummary {
  /** Null if the backup does not include the accounts. */
  readonly accounts: { readonly users: number; readonly apiKeys: number; readonly takenAt: string } | null;
  /** False if the list of streams and the accounts were copied without a majority. */
  readonly confirmed: boolean;
  /** Streams that existed during the last run, but were never copied. */
  readonly missingStreams: readonly string[];
  /** Streams whose backup the last run failed to update. Absent if there are none. */
  readonly staleStreams?: readonly string[];
}

export function listingOf({
  name,
  incarnation,
  actorIds,
  wantedReplicas,
  initialSettings,
}: CopiedStream): ListedStream {
  return { folder: `${name}@${incarnation.slice(0, 8)}`, replicas: actorIds.length, wantedReplicas, initialSettings };
}

/** Splits the name of a stream's directory into that of its first one and its number. */
export function runOfFolder(folder: string): { readonly first: string; readonly run: number } {
  const [, first = folder, run = 1] = /^(.*@[0-9a-f]{8})\.(\d+)$/.exec(folder) ?? [];
  return { first, run: Number(run) };
}

export function nameOfListed({ folder }: ListedStream): string {
  return folder.slice(0, folder.lastIndexOf('@'));
}

export function readBackupList(directory: string): Promise<BackupList | undefined> {
  return readCheckedFile<BackupList>(nodeDisk, resolve(directory, LIST), NEWEST_GUARD_FORMAT);
}

export function writeBackupList(directory: string, list: BackupList): Promise<void> {
  return replaceCheckedFile(nodeDisk, join(directory, LIST), { ...list, format: guardFormatOf(BASELINE.version) });
}

/** Lists the stream backups from the latest run, or returns undefined if this is not a backup of all streams. */
export async function backupsIn(directory: string): Promise<{ path: string; replicas: number }[] | undefined> {
  const list = await readBackupList(directory);
  return list?.streams.map(({ folder, replicas }) => ({ path: resolve(directory, folder), replicas }));
}

/**
 * Summarizes the accounts and omissions of a cluster backup. Returns undefined for any other directory.
 *
 * @example
 * const summary = await describeClusterBackup('/backups/cluster');
 */
export async function describeClusterBackup(directory: string): Promise<ClusterBackupSummary | undefined> {
  const list = await readBackupList(directory);
  return list && summaryOfList(list);
}

export function summaryOfList({
  accounts,
  confirmed = true,
  missing = [],
  stale = [],
}: BackupList): ClusterBackupSummary {
  const counts = accounts && {
    users: accounts.users.length,
    apiKeys: accounts.apiKeys.length,
    takenAt: accounts.takenAt,
  };
  return {
    accounts: counts ?? null,
    confirmed,
    missingStreams: missing.map(nameOfListed),
    ...(stale.length > 0 && { staleStreams: stale }),
  };
}

/** Returns the cluster id of each stream backup in a directory, by subdirectory name. */
export async function clustersByFolder(directory: string): Promise<Map<string, string>> {
  const found = new Map<string, string>();
  for (const name of (await nodeDisk.list(directory)).filter((each) => STREAM_FOLDER.test(each))) {
    const manifest = (await unlessDataLoss(BackupFolder.open(join(directory, name))))?.manifest;
    if (manifest !== undefined) found.set(name, manifest.clusterId);
  }
  return found;
}

/** Creates the directory if necessary, and locks it until the result is disposed of. */
export async function lockClusterBackup(path: string): Promise<AsyncDisposable> {
  await makeDirectories(path);
  if ((await BackupFolder.open(path)).manifest !== undefined)
    throw invalidArgument(`${path} is a single-stream backup; use another directory to back up all streams`);
  const names = await nodeDisk.list(path);
  const foreign = names.find(
    (name) => !STREAM_FOLDER.test(name) && ![LOCK, `${LIST}.tmp`, 'lost+found'].includes(name),
  );
  if (foreign !== undefined && !names.includes(LIST))
    throw invalidArgument(
      `${path} is not a backup and contains ${JSON.stringify(foreign)}; specify an empty or new directory`,
    );
  const lock = await lockDirectory(join(path, LOCK));
  if (lock === undefined) throw invalidArgument(`another backup to ${path} is in progress`);
  return lock;
}
