import type { ClusterBackupSummary } from '../../backup/directory/index.ts';
import { invalidArgument } from '../../base/index.ts';
import { DEFAULT_STREAM } from '../../event/index.ts';
import { isObjectUrl } from '../../object-store/index.ts';
import type { Accounts } from '../../state-machines/cluster/index.ts';
import { countUnusedErasures } from '../../state-machines/stream/index.ts';
import { openBucket } from './restore-bucket.ts';
import { openDirectory } from './restore-directory.ts';
import { checkRestoreOptions } from './restore-options.ts';
import { timeOf } from './restore-point.ts';
import { type RestoreSelection, type RestoreSource, RestoreWarnings, type SourceLog } from './restore-source.ts';
import {
  type RestoredContents,
  type RestoreRun,
  requireEvents,
  type StreamOutcome,
  StreamRestore,
} from './restore-stream.ts';

/** What every kind of restore reports besides its streams. */
export interface RestoreReport {
  /** Describes the accounts and any omissions. Absent if a single stream is restored. */
  readonly cluster?: ClusterBackupSummary;
  /** The id of the restored history of a continuous backup. */
  readonly history?: string;
  /** The number of `erasures` that concern none of the streams. Absent if there are none. */
  readonly unusedErasures?: number;
  /** Describes each way in which the result differs from the original at the restore point. */
  readonly warnings: readonly string[];
}

export interface RestorePreview extends RestoreReport {
  readonly streams: readonly RestoredContents[];
}

export type RestorePlan = RestoreSource & RestoreRun;

/**
 * Reads a backup as a restore would, and reports what would be readable. It writes nothing. With `stream`, it
 * previews `restoreInto`, and otherwise `restoreFrom`.
 *
 * @example
 * const { streams } = await previewRestore({ backupDirectory: '/backups/cluster', retention: false });
 */
export async function previewRestore(
  selection: RestoreSelection & { readonly stream?: string | undefined },
): Promise<RestorePreview> {
  checkRestoreOptions(selection, true);
  const plan = await planRestore(selection, selection.stream);
  const outcomes: StreamOutcome[] = [];
  for (const log of plan.logs) {
    const restore = await prepareStream(log, plan);
    if (restore !== undefined) outcomes.push(await restore.copy());
  }
  return { streams: outcomes.map(({ contents }) => contents), ...concludeRestore(plan, outcomes) };
}

/** `into` is the name of the new stream, if one is restored into a running cluster. */
export async function planRestore(selection: RestoreSelection, into?: string): Promise<RestorePlan> {
  const { backupDirectory: location, point } = selection;
  const warnings = new RestoreWarnings(selection.intactOnly);
  const source = await (isObjectUrl(location) ? openBucket : openDirectory)(selection, warnings, into);
  const { logs, cluster } = source;
  if (cluster !== undefined && point?.kind === 'event' && logs.length > 1)
    throw invalidArgument('through: an event belongs to one stream; pass a time, or select it with --source-stream');
  const hasDefault = logs.some(({ summary }) => summary.stream === DEFAULT_STREAM);
  if (cluster !== undefined && !hasDefault && selection.intactOnly !== true)
    throw invalidArgument(
      `${location} lacks the stream "${DEFAULT_STREAM}": back all streams up again, or pass --intact-only`,
    );
  if (cluster !== undefined) warnOfNewerAccounts(cluster, timeOf(point), warnings);
  if (!isObjectUrl(location)) warnOfOlderBackups(logs, timeOf(point), warnings);
  const progress = { bytes: 0, of: logs.reduce((sum, { summary }) => sum + summary.bytes, 0) };
  return { ...source, selection, warnings, progress };
}

/** Returns undefined if the stream's checkpoint is corrupt, and the other streams are restored without it. */
export function prepareStream(log: SourceLog, plan: RestorePlan): Promise<StreamRestore | undefined> {
  const preparing = StreamRestore.prepare(log, plan);
  if (plan.cluster === undefined) return preparing;
  return preparing.catch((error: unknown) => plan.warnings.tolerate(error, `stream ${log.summary.stream} is left out`));
}

/** Makes the checks that need all streams. Call it before the restore takes effect. */
export function concludeRestore(plan: RestorePlan, outcomes: readonly StreamOutcome[]): RestoreReport {
  const { cluster, history, selection, warnings } = plan;
  requireEvents(outcomes);
  for (const damage of history?.bypassed ?? [])
    if (!warnings.all.some((each) => each.startsWith(damage)))
      warnings.add(`${damage}; its data was rebuilt from other objects`);
  const unusedErasures = countUnusedErasures(outcomes, selection.erasures);
  return {
    ...(cluster && { cluster: cluster.summary }),
    ...(history && { history: history.id }),
    ...(unusedErasures > 0 && { unusedErasures }),
    warnings: warnings.all,
  };
}

function warnOfOlderBackups(
  logs: readonly SourceLog[],
  throughMs: number | undefined,
  warnings: RestoreWarnings,
): void {
  if (throughMs === undefined) return;
  const [oldest, ...others] = logs
    .map(({ summary }) => summary)
    .filter(({ takenAt }) => Date.parse(takenAt) < throughMs)
    .sort((one, other) => Date.parse(one.takenAt) - Date.parse(other.takenAt));
  if (oldest === undefined) return;
  const streams = others.length === 0 ? oldest.stream : `${oldest.stream} and ${others.length} more`;
  warnings.add(
    `the restore point is later than the backup of stream ${streams}, so events after ${oldest.takenAt} may be ` +
      'missing. Use a newer backup if there is one',
  );
}

function warnOfNewerAccounts(
  { summary, accounts }: NonNullable<RestoreSource['cluster']>,
  throughMs: number | undefined,
  warnings: RestoreWarnings,
): void {
  if (throughMs === undefined || summary.accounts === null || Date.parse(summary.accounts.takenAt) <= throughMs) return;
  const { apiKeys, users } = accounts as Accounts;
  if (apiKeys.length + users.length === 0) return;
  const later = [...apiKeys, ...users].filter(({ createdMs }) => createdMs > throughMs).map(({ name }) => name);
  warnings.add(
    `the accounts are newer than the restore point: they are the users and API keys of ${summary.accounts.takenAt}` +
      (later.length === 0 ? '' : `. Created after the restore point: ${later.join(', ')}`),
  );
}
