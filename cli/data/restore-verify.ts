import type { BackupSummary, ClusterBackupSummary } from '../../src/offline/index.ts';
import type { Settings } from '../io/options.ts';
import { EXIT, note, printResult, sizeText, warn, withProgress } from '../io/output.ts';
import { accountsText, eventsText } from './backup.ts';
import { warnIfStale, warnOfOmissions, withAge } from './restore-report.ts';

export const INTACT_HINT = 'To see what can still be restored, run "flotilla restore" with --intact-only --dry-run.';

export function checkingText({ bytes, of }: { readonly bytes: number; readonly of: number }): string {
  return `checking: ${sizeText(bytes)} of ${sizeText(of)}`;
}

export function warnOfGaps({ stream, gaps = [] }: BackupSummary): void {
  for (const gap of gaps) warn(`stream ${stream} has a gap: retention deleted ${eventsText(gap)} before their backup`);
}

/** Verifies the output of `flotilla backup`. Resolves to the exit code. */
export async function verifyDirectory(directory: string, settings: Settings): Promise<number> {
  const { backupsIn, describeClusterBackup, verifyBackup } = await import('../../src/offline/index.ts');
  const cluster = await describeClusterBackup(directory);
  const { missingStreams = [], staleStreams = [] } = cluster ?? {};
  warnOfOmissions(cluster);
  let isCorrupt = false;
  for (const { path } of (await backupsIn(directory)) ?? [{ path: directory }]) {
    const { backup, damages } = await withProgress('checking', (setProgress) =>
      verifyBackup(path, (progress) => setProgress(checkingText(progress))),
    );
    warnIfStale(backup);
    warnOfGaps(backup);
    isCorrupt ||= damages.length > 0;
    const stale = staleStreams.includes(backup.stream);
    const text = damages.length > 0 ? `${damages.join('\n')}\n` : verdictOf(backup, cluster);
    await printResult(settings.flag('json') ? { ...backup, damages, ...(stale && { stale }) } : text);
  }
  if (cluster !== undefined && !settings.flag('json')) await printResult(accountsText(cluster.accounts));
  if (isCorrupt) note(INTACT_HINT);
  return isCorrupt || missingStreams.length + staleStreams.length > 0 ? EXIT.failed : EXIT.success;
}

export function verdictOf(backup: BackupSummary, cluster: ClusterBackupSummary | undefined): string {
  const verdict = cluster?.staleStreams?.includes(backup.stream) ? 'stale' : 'valid';
  const { directory, bytes, lastIndex, takenAt } = backup;
  const extent = `${eventsText(backup)}, ${sizeText(bytes)}, up to commit index ${lastIndex}`;
  return `${directory} is ${verdict}: ${extent}, backed up ${withAge(takenAt)}\n`;
}
