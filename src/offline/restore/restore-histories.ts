/** Describes and verifies what can be restored from a continuous backup. */

import {
  ancestorsOf,
  type BucketRun,
  type BucketStream,
  chooseHistory,
  type History,
  listHistories,
} from '../../backup/index.ts';
import { CounterSet, invalidArgument, LIMITS, processWarning } from '../../base/index.ts';
import { warnIfRejected } from '../../client/options/index.ts';
import { isObjectUrl, type ObjectStore, openObjectStore, readBackupKey } from '../../object-store/index.ts';
import { unlessDataLoss } from '../../storage/disk/index.ts';
import { type BackupSummary, extentOfRun } from '../backup/backup.ts';
import { runAt } from './restore-source.ts';

export interface BackupLocation {
  /** The `--backup-url` of the nodes. */
  readonly url: string;
  /** The key of an encrypted backup, or the path of its file. */
  readonly backupKey?: string | undefined;
}

/** The continuous backup of one cluster. Times are in ISO 8601. */
export interface BackupHistory {
  readonly id: string;
  readonly createdAt: string;
  /** Null if nothing was uploaded yet. An idle cluster uploads nothing. */
  readonly uploadedAt: string | null;
  /** The earliest restore point, or null if nothing has expired. */
  readonly earliestAt: string | null;
  readonly replaces: string | null;
  readonly replacedBy: readonly string[];
  readonly streams: readonly HistoryStream[];
  /** Streams that exist, but were never uploaded. */
  readonly missingStreams: readonly string[];
  /** Describes each corrupt or missing object that was found. */
  readonly damages: readonly string[];
}

/** Describes the run after the stream's last gap. `confirmed` is false if the last upload did not reach its end. */
export interface HistoryStream extends BackupSummary {
  readonly deletedAt: string | null;
  /** The erasures whose events are still in the bucket. A restore can skip one of them. */
  readonly unpurgedErasures: readonly { readonly id: string; readonly events: number; readonly uploadedAt: string }[];
}

/**
 * Lists the histories under a URL, oldest first, without reading their events.
 *
 * @example
 * const histories = await listBackupHistories({ url: 's3://bucket/shop' });
 */
export async function listBackupHistories(location: BackupLocation): Promise<BackupHistory[]> {
  const store = storeAt(location);
  const described: BackupHistory[] = [];
  for (const history of await listHistories(store)) described.push(await describe(store.url, history));
  return described;
}

/**
 * Reads every object of a history. By default, that is the one that a restore would use, and `damages` also covers the
 * histories that it replaces, because a restore to an earlier time reads those.
 *
 * @example
 * const { damages } = await verifyBackupHistory({ url: 's3://bucket/shop' });
 */
export async function verifyBackupHistory(
  location: BackupLocation & { readonly history?: string | undefined },
  onProgress?: (progress: { readonly bytes: number; readonly of: number }) => void,
): Promise<BackupHistory> {
  const store = storeAt(location);
  const history = await chooseHistory(store, { id: location.history });
  const replaced =
    location.history === undefined && history.summary.replaces !== undefined
      ? ancestorsOf(history, await listHistories(store))
      : [];
  const report: typeof onProgress = (progress) => warnIfRejected('onProgress', onProgress?.(progress));
  const damages = new Set(await history.verify(report));
  for (const ancestor of replaced) for (const damage of await ancestor.verify(report)) damages.add(damage);
  return { ...(await describe(store.url, history)), damages: [...damages] };
}

export function storeAt({ url, backupKey }: BackupLocation): ObjectStore {
  if (!isObjectUrl(url))
    throw invalidArgument(
      'expected the s3:// or file:// URL of a continuous backup; for a directory, run "flotilla restore --verify-only"',
    );
  return openObjectStore(url, {
    key: backupKey === undefined ? undefined : readBackupKey(backupKey),
    retryForMs: LIMITS.backupOutageMs,
    onWarning: (message) => process.emitWarning(...processWarning('FLOTILLA_BUCKET_PROBLEM', message)),
  });
}

export function summaryOfRun(url: string, history: History, stream: BucketStream, run: BucketRun): BackupSummary {
  const { name, incarnation, ancestry, gaps, uploadedMs, completeMs = 0 } = stream;
  const { files, bytes } = run;
  return {
    directory: url,
    stream: name,
    clusterId: history.summary.clusterId,
    incarnation,
    takenAt: new Date(Math.max(uploadedMs, completeMs)).toISOString(),
    confirmed: !stream.isStale,
    ...extentOfRun(ancestry, run),
    files,
    bytes,
    ...(gaps.length > 0 && { gaps }),
  };
}

async function describe(url: string, history: History): Promise<BackupHistory> {
  const { id, createdMs, uploadedMs, earliestMs, replaces = null, replacedBy, streams } = history.summary;
  const { missing = [] } = (streams === 0 ? undefined : await unlessDataLoss(history.contentsAt())) ?? {};
  return {
    id,
    createdAt: new Date(createdMs).toISOString(),
    uploadedAt: timeOrNull(uploadedMs),
    earliestAt: timeOrNull(earliestMs),
    replaces,
    replacedBy,
    streams: history.streams.map((stream) => ({
      ...summaryOfRun(url, history, stream, runAt(stream.runs, undefined)),
      deletedAt: timeOrNull(stream.deletedMs),
      unpurgedErasures: erasuresOf(stream),
    })),
    missingStreams: missing.map(({ name }) => name),
    damages: history.damages,
  };
}

function erasuresOf({ erasures }: BucketStream): HistoryStream['unpurgedErasures'] {
  const merged = new Map<string, { id: string; uploadedMs: number; parts: CounterSet[] }>();
  for (const { id, history, counters, uploadedMs } of erasures)
    merged.getOrInsert(`${history}:${id}`, { id, uploadedMs, parts: [] }).parts.push(counters);
  return [...merged.values()].map(({ id, uploadedMs, parts }) => ({
    id,
    events: CounterSet.union(parts).size,
    uploadedAt: new Date(uploadedMs).toISOString(),
  }));
}

function timeOrNull(timeMs: number | undefined): string | null {
  return timeMs === undefined ? null : new Date(timeMs).toISOString();
}
