import { existsSync } from 'node:fs';
import { type Command, InvalidArgumentError } from 'commander';
import type {
  BackupAllOptions,
  BackupOptions,
  BackupRun,
  BackupSummary,
  ClusterBackupSummary,
} from '../../src/offline/index.ts';
import { backupsHint } from '../command-word.ts';
import { clientCommand, Settings, streamOf, withReader } from '../io/options.ts';
import { EXIT, note, printResult, sizeText, warn, withProgress } from '../io/output.ts';

const HELP = `Copies committed events from any node while clients keep writing. An interrupted run
leaves a valid backup, which the next run continues. To check a backup, run
"flotilla restore --verify-only".

With --all, backs up the whole cluster: every stream, the users and the API keys.
Accounts require the admin permission for the whole cluster. If one stream fails, the
others are still backed up, and the exit code is 1. Without a majority, the command
copies what the node has and marks it as possibly stale.

Examples:
  $ flotilla backup /backups/orders
  $ flotilla -H node1,node2 backup /backups/orders --json
  $ flotilla -H node1,node2 backup --all /backups/cluster`;

/** `flotilla backup`: copies a stream's log into a directory. */
export function backupCommand(): Command {
  const command = clientCommand('backup', 'create or update a backup from a running cluster', HELP)
    .argument('<directory>', 'a new or empty directory, or an existing backup to update', nonEmpty)
    .option('--all', 'back up all streams, users and API keys')
    .option('--json', 'print one JSON object per stream');
  return command.action(async (directory: string) => {
    const settings = new Settings(command);
    const hint = backupsHint(directory);
    if (hint !== undefined && !existsSync(directory))
      warn(`this backs up to the new directory ./${directory}; write it that way to avoid this warning, or ${hint}`);
    if (settings.flag('all')) {
      if (settings.isFlagGiven('stream')) settings.reject('stream', 'cannot be combined with --all');
      process.exitCode = await backUpStreams(directory, settings);
      return;
    }
    const { backUp } = await import('../../src/offline/index.ts');
    const stream = streamOf(settings);
    const run = await withReader(settings, (client) =>
      withProgress('backing up', (setProgress) => {
        const onProgress: BackupOptions['onProgress'] = ({ bytes, index, through }) =>
          setProgress(`backing up: ${sizeText(bytes)}, entry ${index} of ${through}`);
        return backUp({ client, stream, directory, onProgress });
      }),
    );
    warnOfOmissions(run);
    await printResult(settings.flag('json') ? jsonOf(run) : textOf(run));
  });
}

/** Without a majority, a stream may have no reachable replica, and waiting for it is unlikely to help. */
const UNCONFIRMED_TIMEOUT_MS = 8000;

/** Resolves to the exit code. */
async function backUpStreams(directory: string, settings: Settings): Promise<number> {
  const { backUpAll, describeClusterBackup, listForBackup } = await import('../../src/offline/index.ts');
  const { streams, catalogue, omission } = await withReader(settings, listForBackup);
  if (omission !== undefined) warn(`this run does not back up users and API keys: ${omission}`);
  const isStale = catalogue?.confirmed === false;
  if (isStale) warn("no majority is reachable: using this node's own list of streams and accounts, which may be stale");
  const patience = isStale ? { timeoutMs: UNCONFIRMED_TIMEOUT_MS } : {};
  const withClientOf: BackupAllOptions['withClientOf'] = (stream, run) =>
    withReader(settings, run, { stream, ...patience });
  let exit: number = EXIT.success;
  for await (const done of backUpAll({ streams, catalogue, withClientOf, directory })) {
    if ('error' in done) {
      exit = EXIT.failed;
      const { message, code } = done.error;
      note(`error: ${done.stream}: ${message} (${code})`);
      continue;
    }
    const { stream, backup, addedRecords, purgedEvents } = done;
    warnOfOmissions(done);
    const purged = purgedEvents === undefined ? '' : `, purged: ${erasedText(purgedEvents)}`;
    const text = `${stream}: ${eventsText(backup)}, ${sizeText(backup.bytes)}, new: ${addedRecords} entries${purged}\n`;
    await printResult(settings.flag('json') ? `${JSON.stringify(jsonOf(done))}\n` : text);
  }
  const { accounts } = (await describeClusterBackup(directory)) ?? {};
  if (accounts && accounts.users + accounts.apiKeys > 0 && !settings.flag('json'))
    await printResult(accountsText(accounts));
  return exit;
}

export function accountsText(accounts: ClusterBackupSummary['accounts'] | undefined): string {
  if (!accounts) return 'The backup does not include users and API keys.\n';
  return `Users: ${accounts.users}, API keys: ${accounts.apiKeys}, as of ${accounts.takenAt}\n`;
}

function warnOfOmissions({ backup: { confirmed, stream }, addedGaps = [] }: BackupRun): void {
  const first = addedGaps[0];
  const last = addedGaps.at(-1);
  if (first && last)
    warn(
      `the backup of stream ${stream} has a gap from event ${first.firstCounter} to ${last.lastCounter}: they ` +
        'expired, and an erasure purged them before they were copied. Back up more often, or before erasing',
    );
  if (!confirmed)
    warn(`the end of stream ${stream} could not be confirmed with a majority: newer events may be missing`);
}

/** An argument parser that rejects the empty string. */
export function nonEmpty(text: string): string {
  if (text !== '') return text;
  throw new InvalidArgumentError('It is empty.');
}

function jsonOf({ backup, addedRecords, addedBytes, purgedEvents = 0 }: BackupRun): object {
  return { ...backup, addedRecords, addedBytes, purgedEvents };
}

function textOf({ backup, addedRecords, addedBytes, purgedEvents }: BackupRun): string {
  const { directory, stream, lastIndex, lastTerm, confirmed } = backup;
  const sure = confirmed ? 'confirmed with a majority' : 'not confirmed with a majority';
  const added = `${addedRecords} entries, ${sizeText(addedBytes)}`;
  const purged = purgedEvents === undefined ? '' : `Purged ${erasedText(purgedEvents)} from the backup\n`;
  return `Backed up stream ${stream} to ${directory}: ${eventsText(backup)}, ${sizeText(backup.bytes)}
up to commit index ${lastIndex} of term ${lastTerm}, ${sure}; new in this run: ${added}
${purged}`;
}

export function erasedText(count: number): string {
  return `${count} erased ${count === 1 ? 'event' : 'events'}`;
}

export function eventsText({
  firstCounter,
  lastCounter,
  skippedCounters,
}: Pick<BackupSummary, 'firstCounter' | 'lastCounter' | 'skippedCounters'>): string {
  if (skippedCounters !== undefined) {
    const count = lastCounter - firstCounter + 1 - skippedCounters;
    return `${count} events (ids ${firstCounter} to ${lastCounter}, with a jump)`;
  }
  return lastCounter < firstCounter ? 'no events' : `events ${firstCounter} to ${lastCounter}`;
}
