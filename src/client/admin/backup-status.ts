import { proto } from '../../codecs/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';

const BACKUP = proto.BackupServiceDefinition;
const RECORD_TIMEOUT_MS = 3000;

export interface StreamBackupStatus {
  readonly stream: string;
  /** The counter of the last event in the backup, or 0. */
  readonly lastCounter: number;
  /** The index of the last log record in the backup, or 0. */
  readonly lastIndex: number;
  /** Undefined if the stream has no backup. */
  readonly time: Date | undefined;
  readonly lagMs: number | undefined;
}

export interface BackupStatus {
  /** The URL of the continuous backup, or undefined if no node has one. */
  readonly url: string | undefined;
  /** The time of the last upload or `flotilla backup`. An idle cluster uploads nothing, so monitor `lagMs` instead. */
  readonly time: Date | undefined;
  /** The age of the oldest event that is not backed up, or 0 if all are. Undefined if the cluster has no backups. */
  readonly lagMs: number | undefined;
  readonly streams: readonly StreamBackupStatus[];
  /** Why the continuous backup is failing, one sentence each. */
  readonly problems: readonly string[];
}

export async function backupStatus(context: ClientContext, options: CallOptions): Promise<BackupStatus> {
  // An attempt of a read would time out while the node is still waiting for an unresponsive peer.
  const call = { signal: signalOf(options), isRead: false };
  const status = await callWithRetry(context, BACKUP, 'getBackupStatus', {}, call);
  const timesOf = ({ timeMs, lagMs }: { timeMs: number; lagMs: number }): Pick<BackupStatus, 'time' | 'lagMs'> => ({
    time: timeMs === 0 ? undefined : new Date(timeMs),
    lagMs: status.url === '' && status.timeMs === 0 ? undefined : lagMs,
  });
  const streams = status.streams.map(({ stream, lastCounter, lastIndex, ...times }) => ({
    stream,
    lastCounter,
    lastIndex,
    ...timesOf(times),
  }));
  return { url: status.url || undefined, ...timesOf(status), streams, problems: status.problems };
}

export type FinishedBackup = Omit<proto.RecordBackupRequest, 'stream'>;

/** Never rejects. The backup is valid regardless, and the cluster errs on the safe side by reporting an older one. */
export async function recordBackup(context: ClientContext, backup: FinishedBackup): Promise<void> {
  const { incarnation, lastIndex, lastCounter } = backup;
  const request = { stream: context.stream, incarnation, lastIndex, lastCounter };
  const signal = AbortSignal.timeout(RECORD_TIMEOUT_MS);
  await callWithRetry(context, BACKUP, 'recordBackup', request, { signal }).catch(() => undefined);
}
