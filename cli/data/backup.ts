import { type Command, InvalidArgumentError } from 'commander';
import type { BackupAllOptions, BackupOptions, BackupRun, BackupSummary } from '../../src/offline/index.js';
import { clientCommand, Settings, streamOf, withReader } from '../io/options.js';
import { EXIT, note, printResult, sizeText, warn, withProgress } from '../io/output.js';

const HELP = `Copies committed events from any node while clients keep writing. An interrupted run
leaves a valid backup, which the next run continues. To check a backup, run
"flotilla restore --verify-only".

With --all, each stream gets a subdirectory named NAME@ plus the start of its
incarnation, so a recreated stream gets a new one. If one stream fails, the others
are still backed up, and the exit code is 1.

Examples:
  $ flotilla backup /backups/orders
  $ flotilla -H node1,node2 backup /backups/orders --json
  $ flotilla -H node1,node2 backup --all /backups/cluster`;

/** `flotilla backup`: a stream's log, into a directory. */
export function backupCommand(): Command {
  const command = clientCommand('backup', 'create or update a backup from a running cluster', HELP)
    .argument('<directory>', 'a new or empty directory, or an existing backup to update', nonEmpty)
    .option('--all', 'back up all streams')
    .option('--json', 'print one JSON object per stream');
  return command.action(async (directory: string) => {
    const settings = new Settings(command);
    if (settings.flag('all')) {
      if (settings.isFlagGiven('stream')) settings.refuse('stream', 'cannot be combined with --all');
      process.exitCode = await backUpStreams(directory, settings);
      return;
    }
    const { backUp } = await import('../../src/offline/index.js');
    const stream = streamOf(settings);
    const run = await withReader(settings, (client) =>
      withProgress('backing up', (say) => {
        const onProgress: BackupOptions['onProgress'] = ({ bytes, index, through }) =>
          say(`backing up: ${sizeText(bytes)}, entry ${index} of ${through}`);
        return backUp({ client, stream, directory, onProgress });
      }),
    );
    const { backup, addedRecords, addedBytes } = run;
    warnUnlessConfirmed(backup);
    await printResult(settings.flag('json') ? { ...backup, addedRecords, addedBytes } : textOf(run));
  });
}

/** Resolves to the exit code. */
async function backUpStreams(directory: string, settings: Settings): Promise<number> {
  const { backUpAll } = await import('../../src/offline/index.js');
  const streams = await withReader(settings, (client) => client.streams());
  const withClientOf: BackupAllOptions['withClientOf'] = (stream, run) => withReader(settings, run, { stream });
  let exit: number = EXIT.success;
  for await (const done of backUpAll({ streams, withClientOf, directory })) {
    if ('error' in done) {
      exit = EXIT.failed;
      const { message, code } = done.error;
      note(`error: ${done.stream}: ${message} (${code})`);
      continue;
    }
    const { stream, backup, addedRecords, addedBytes } = done;
    warnUnlessConfirmed(backup);
    const text = `${stream}: ${eventsText(backup)}, ${sizeText(backup.bytes)}, new: ${addedRecords} entries\n`;
    await printResult(settings.flag('json') ? `${JSON.stringify({ ...backup, addedRecords, addedBytes })}\n` : text);
  }
  return exit;
}

function warnUnlessConfirmed({ confirmed, stream }: BackupSummary): void {
  if (!confirmed)
    warn(`the end of stream ${stream} could not be confirmed with a majority: newer events may be missing`);
}

/** An argument that names something. */
export function nonEmpty(text: string): string {
  if (text !== '') return text;
  throw new InvalidArgumentError('It is empty.');
}

function textOf({ backup, addedRecords, addedBytes }: BackupRun): string {
  const { directory, stream, lastIndex, lastTerm, confirmed } = backup;
  const sure = confirmed ? 'confirmed with a majority' : 'not confirmed with a majority';
  const added = `${addedRecords} entries, ${sizeText(addedBytes)}`;
  return `Backed up stream ${stream} to ${directory}: ${eventsText(backup)}, ${sizeText(backup.bytes)}
up to commit index ${lastIndex} of term ${lastTerm}, ${sure}; new in this run: ${added}
`;
}

export function eventsText({ firstCounter, lastCounter }: Pick<BackupSummary, 'firstCounter' | 'lastCounter'>): string {
  return lastCounter < firstCounter ? 'no events' : `events ${firstCounter} to ${lastCounter}`;
}
