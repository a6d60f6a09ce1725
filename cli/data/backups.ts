import { Command } from 'commander';
import type { BackupHistory, HistoryStream } from '../../src/offline/index.ts';
import { environmentCommand, Settings } from '../io/options.ts';
import { alignedLines, EXIT, note, printResult, sizeText, warn, withProgress } from '../io/output.ts';
import { eventsText, nonEmpty } from './backup.ts';
import { withAge } from './restore-report.ts';
import { checkingText, INTACT_HINT, warnOfGaps } from './restore-verify.ts';

export const KEY_OPTION = ['--backup-key <file>', 'the key of an encrypted continuous backup'] as const;
export const HISTORY_OPTION = ['--history <id>', 'the history to use, if several clusters have used the URL'] as const;

const LIST_HELP = `Reads the bucket, and needs no running node. Each cluster id has its own history. An
idle cluster uploads nothing, so its times do not advance.

Examples:
  $ flotilla backups list s3://bucket/shop --backup-key backup.key`;

const VERIFY_HELP = `Downloads and checks every object. Exits with code 1 if one is corrupt or missing, if
the last upload left a stream behind, or if a deleted stream lacks its last events.

Examples:
  $ flotilla backups verify s3://bucket/shop --backup-key backup.key`;

/** `flotilla backups`: inspects a continuous backup. */
export function backupsCommand(): Command {
  const list = subcommand('list', 'list the histories and streams under a backup URL', LIST_HELP);
  list.option('-l, --limit <number>', 'list only this many of the newest histories (0 for no limit)');
  list.action((url: string) => listHistories(url, new Settings(list)));
  const verify = subcommand('verify', 'check that a continuous backup can be restored', VERIFY_HELP);
  verify.option(...HISTORY_OPTION).action(async (url: string) => {
    process.exitCode = await verifyBucket(url, new Settings(verify));
  });
  return new Command('backups').description('list and verify continuous backups').addCommand(list).addCommand(verify);
}

function subcommand(name: string, description: string, help: string): Command {
  return environmentCommand(name, description, help)
    .argument('<url>', 'the --backup-url of the nodes', nonEmpty)
    .option(...KEY_OPTION)
    .option('--json', 'print JSON');
}

async function listHistories(url: string, settings: Settings): Promise<void> {
  const { listBackupHistories } = await import('../../src/offline/index.ts');
  const backupKey = settings.text('backup-key');
  const limit = settings.integer('limit', 0, Number.MAX_SAFE_INTEGER) || Number.POSITIVE_INFINITY;
  const histories = (await withProgress('listing', () => listBackupHistories({ url, backupKey }))).slice(-limit);
  for (const stream of histories.flatMap(({ streams }) => streams)) warnOfGaps(stream);
  if (histories.length === 0) note(`${url} holds no continuous backup`);
  await printResult(settings.flag('json') ? histories : histories.map(historyText).join('\n'));
}

/** Resolves to the exit code. */
export async function verifyBucket(url: string, settings: Settings): Promise<number> {
  const { verifyBackupHistory } = await import('../../src/offline/index.ts');
  const location = { url, backupKey: settings.text('backup-key'), history: settings.text('history') };
  const history = await withProgress('checking', (setProgress) =>
    verifyBackupHistory(location, (progress) => setProgress(checkingText(progress))),
  );
  const { streams, missingStreams, damages } = history;
  for (const stream of streams) warnOfGaps(stream);
  for (const { stream, confirmed, deletedAt } of streams)
    if (!confirmed && deletedAt !== null)
      warn(
        `stream ${stream} was deleted before its last events were backed up; ` +
          'this is reported until it expires after --backup-keep',
      );
  const isStale = streams.length === 0 || missingStreams.length > 0 || streams.some(({ confirmed }) => !confirmed);
  const verdict = damages.length > 0 ? 'corrupt' : isStale ? 'incomplete' : 'valid';
  const ok = verdict === 'valid';
  await printResult(settings.flag('json') ? { ok, ...history } : `${historyText(history)}${url} is ${verdict}\n`);
  if (damages.length > 0) note(INTACT_HINT);
  return ok ? EXIT.success : EXIT.failed;
}

function historyText(history: BackupHistory): string {
  const { id, uploadedAt, earliestAt, replaces, replacedBy, streams, missingStreams, damages } = history;
  const rows = [...streams.map(rowOf), ...missingStreams.map((name) => [name, '', '', 'never'])];
  const lines = [
    ...(replaces === null ? [] : [`Replaces ${replaces}`]),
    ...replacedBy.map((successor) => `Replaced by ${successor}`),
    ...(uploadedAt === null ? [] : [`Restorable from ${earliestAt ?? 'its first event'} to ${withAge(uploadedAt)}`]),
    ...(uploadedAt === null && damages.length === 0 ? ['Nothing was uploaded yet'] : []),
    ...(rows.length === 0 ? [] : alignedLines([['STREAM', 'CONTENTS', 'SIZE', 'BACKED UP'], ...rows])),
    ...streams.flatMap(({ stream, unpurgedErasures }) =>
      unpurgedErasures.map(
        (each) => `Erasure ${stream}:${each.id} of ${each.uploadedAt} is not purged yet; events: ${each.events}`,
      ),
    ),
    ...damages,
  ];
  return `History ${id}\n${lines.map((line) => `  ${line}\n`).join('')}`;
}

function rowOf(stream: HistoryStream): string[] {
  return [stream.stream, eventsText(stream), sizeText(stream.bytes), withAge(stream.takenAt), stateOf(stream)];
}

function stateOf({ confirmed, deletedAt }: HistoryStream): string {
  if (deletedAt === null) return confirmed ? '' : 'stale';
  return `${confirmed ? '' : 'incomplete, '}deleted by ${deletedAt}`;
}
