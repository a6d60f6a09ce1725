import type {
  BackupSummary,
  ClusterBackupSummary,
  RestoredContents,
  RestoreReport,
  RestoreSelection,
} from '../../src/offline/index.ts';
import { warn } from '../io/output.ts';
import { erasedText, eventsText } from './backup.ts';
import { warnOfUnusedErasures } from './erasure-file.ts';

export function warnOfOmissions(cluster: ClusterBackupSummary | undefined): void {
  if (cluster === undefined) return;
  const { confirmed, missingStreams, staleStreams = [] } = cluster;
  if (!confirmed) warn('the list of streams and accounts was backed up without a majority and may be stale');
  if (missingStreams.length > 0) warn(`the backup lacks these streams: ${missingStreams.join(', ')}`);
  if (staleStreams.length > 0)
    warn(`the last run of the backup failed for these streams, so they are stale: ${staleStreams.join(', ')}`);
}

export function warnIfStale({ confirmed, stream }: BackupSummary): void {
  if (!confirmed) warn(`no majority confirmed the end of the backup of stream ${stream}: newer events may be missing`);
}

export function printWarnings(report: RestoreReport, streams: readonly RestoredContents[]): void {
  warnOfOmissions(report.cluster);
  for (const { backup } of streams) warnIfStale(backup);
  warnOfUnusedErasures(report.unusedErasures);
  for (const warning of report.warnings) warn(warning);
}

/** `stream` is the name of the restored stream. */
export function contentsText(stream: string, contents: RestoredContents, { erasures }: RestoreSelection): string {
  const { backup, erasedEvents, readableEvents, firstCounter, lastCounter, skippedCounters = 0 } = contents;
  const count =
    readableEvents === lastCounter - firstCounter + 1 - skippedCounters ? '' : ` (${readableEvents} readable)`;
  const leftOut = erasures !== undefined || erasedEvents > 0 ? `; left out ${erasedText(erasedEvents)}` : '';
  const source = backup.stream === stream ? '' : ` of stream ${backup.stream}`;
  return `${eventsText(contents)}${count}${source}, backed up ${backup.takenAt}${leftOut}`;
}

/** Returns a line about the events that retention takes, or nothing if it takes none. */
export function retentionText(
  { readableEvents, deletedEvents, expiringEvents }: RestoredContents,
  indent = '',
): string {
  if (deletedEvents + expiringEvents === 0) return '';
  const all = readableEvents + deletedEvents;
  const deleted = deletedEvents === 0 ? '' : `, because retention had deleted ${deletedEvents}`;
  const expiring = expiringEvents === 0 ? '' : ` The stream's limits will remove ${expiringEvents} of them.`;
  return (
    `${indent}${readableEvents} of ${all} events are readable${deleted}.${expiring}\n` +
    `${indent}To keep all ${all}, restore with --no-retention.\n`
  );
}

export function streamLines(stream: string, contents: RestoredContents, selection: RestoreSelection): string {
  return `  ${stream}: ${contentsText(stream, contents, selection)}\n${retentionText(contents, '    ')}`;
}

export function stepsText(steps: readonly string[]): string {
  const lines = steps.map((step, at) => `${at + 1}. ${step.replaceAll('\n', '\n   ')}\n`);
  return steps.length === 0 ? '' : `\nWhat to do next:\n${lines.join('')}Check your progress with "flotilla doctor".\n`;
}

const AGE_UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
] as const;

/** Formats a time with its age, such as `2026-01-31T12:00:00.000Z (3 h ago)`. */
export function withAge(time: string): string {
  const ageMs = Math.max(0, Date.now() - Date.parse(time));
  const [unit, unitMs] = AGE_UNITS.find(([, each]) => ageMs >= 2 * each) ?? ['s', 1000];
  return `${time} (${Math.floor(ageMs / unitMs)} ${unit} ago)`;
}
