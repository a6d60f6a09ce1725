import type { Command } from 'commander';
import { invalidArgument, LIMITS } from '../../src/base/index.js';
import { checkStreamName, parseEventId } from '../../src/event/index.js';
import { parseAddress } from '../../src/node/config/index.js';
import type {
  BackupSummary,
  ClusterBackupSummary,
  ExportedErasure,
  Restored,
  RestoredLog,
  RestorePoint,
} from '../../src/offline/index.js';
import { parsePointInTime } from '../../src/wire/index.js';
import { actorIdOf, clientCommand, dataDirOf, Settings, withClient } from '../io/options.js';
import { EXIT, printResult, sizeText, warn, withProgress } from '../io/output.js';
import { readTextFile } from '../io/text-file.js';
import { accountsText, erasedText, eventsText, nonEmpty } from './backup.js';

const HELP = `With --data-dir and --actor-id, creates the only member of a NEW cluster. Start it
with the same options, then add nodes with --peer-addr. A single-stream backup becomes
the stream "default". A backup made with --all restores each stream under its name,
and the users and API keys. Start the node with the original cluster key.

With --into, creates a stream in a running cluster. The stream is not readable until
the restore is complete.

Event ids, timestamps, parents and consumer group positions are preserved. The stream
gets a new incarnation.

A time is a duration before now (90s, 15m, 2h, 7d) or ISO 8601 (UTC by default).

Examples:
  $ flotilla restore /backups/orders --verify-only
  $ flotilla restore /backups/orders -d /var/lib/flotilla -A 1
  $ flotilla restore /backups/orders -d ./data -A 1 --through 2026-01-31T12:00:00Z
  $ flotilla -H node1,node2 restore /backups/orders --into orders-january`;

/** `flotilla restore`: restores a backup as a new node, or as a stream in a running cluster. */
export function restoreCommand(): Command {
  const command = clientCommand('restore', 'restore a backup as a new cluster or stream, or verify it', HELP)
    .argument('<backup>', 'backup directory', nonEmpty)
    .option('-d, --data-dir <dir>', 'data directory for the new node (default: .flotilla)')
    .option('-A, --actor-id <id>', 'actor id for the new node')
    .option('--into <stream>', 'restore as a new stream in a running cluster')
    .option('--replicas <count>', 'number of replicas, with --into (default: 3, or all nodes if fewer)')
    .option(
      '--through <point>',
      'restore through the batch that contains this event (id or counter), or up to this time',
    )
    .option('--erasures <file>', 'leave out the events in this output of "flotilla erasures export"')
    .option('--advertise <address>', 'deprecated: pass it to the server instead')
    .option('--verify-only', 'verify the backup without restoring it')
    .option('--json', 'print a JSON object');
  return command.action(async (backup: string) => {
    const settings = new Settings(command);
    const into = settings.checkedText('into', (text) => checkStreamName(text, 'into'));
    const isNew = into === undefined;
    if (!isNew) for (const name of ['data-dir', 'actor-id', 'advertise', 'verify-only']) rejectWithInto(settings, name);
    if (isNew && settings.isFlagGiven('replicas')) settings.reject('replicas', 'requires --into');
    if (settings.flag('verify-only')) process.exitCode = await verify(backup, settings);
    else await (isNew ? restore(backup, settings) : restoreStream(backup, into, settings));
  });
}

async function verify(backup: string, settings: Settings): Promise<number> {
  const { backupsIn, describeClusterBackup, verifyBackup } = await import('../../src/offline/index.js');
  const cluster = await describeClusterBackup(backup);
  warnOfOmissions(cluster);
  let exit: number = cluster !== undefined && cluster.missingStreams.length > 0 ? EXIT.failed : EXIT.success;
  for (const each of (await backupsIn(backup))?.map(({ path }) => path) ?? [backup]) {
    const found = await withProgress('checking', (setProgress) =>
      verifyBackup(each, ({ bytes, of }) => setProgress(`checking: ${sizeText(bytes)} of ${sizeText(of)}`)),
    );
    warnIfStale(found.backup);
    const isWhole = found.damages.length === 0;
    const { directory, bytes, lastIndex } = found.backup;
    await printResult(
      settings.flag('json')
        ? { ...found.backup, damages: found.damages }
        : isWhole
          ? `${directory} is valid: ${eventsText(found.backup)}, ${sizeText(bytes)}, up to commit index ${lastIndex}\n`
          : `${found.damages.join('\n')}\n`,
    );
    if (!isWhole) exit = EXIT.failed;
  }
  if (cluster !== undefined && !settings.flag('json')) await printResult(accountsText(cluster.accounts));
  return exit;
}

function warnOfOmissions(cluster: ClusterBackupSummary | undefined): void {
  if (cluster === undefined) return;
  const { confirmed, missingStreams } = cluster;
  if (!confirmed) warn('the list of streams and accounts was backed up without a majority and may be stale');
  if (missingStreams.length > 0) warn(`the backup lacks these streams: ${missingStreams.join(', ')}`);
}

function warnIfStale({ confirmed, stream }: BackupSummary): void {
  if (!confirmed) warn(`no majority confirmed the end of the backup of stream ${stream}: newer events may be missing`);
}

function rejectWithInto(settings: Settings, name: string): void {
  if (settings.isFlagGiven(name))
    settings.reject(name, 'cannot be combined with --into, which restores into a running cluster');
}

async function restoreStream(backupDirectory: string, stream: string, settings: Settings): Promise<void> {
  const point = pointIn(settings);
  const erasures = erasuresIn(settings);
  const replicas = settings.integer('replicas', 1, LIMITS.streamReplicas);
  const { restoreInto } = await import('../../src/offline/index.js');
  const restored = await withClient(settings, (client) =>
    withProgress('restoring', (setProgress) => {
      const onProgress = (counter: number): void => setProgress(`restoring: event ${counter}`);
      return restoreInto({ client, backupDirectory, stream, replicas, point, erasures, onProgress });
    }),
  );
  warnIfStale(restored.backup);
  await printResult(
    settings.flag('json') ? restored : `Stream ${stream} contains ${contentsText(restored, erasures !== undefined)}.\n`,
  );
}

async function restore(backupDirectory: string, settings: Settings): Promise<void> {
  const actor = actorIdOf(settings) ?? settings.missing('actor-id', ': specify the node to create');
  const point = pointIn(settings);
  const erasures = erasuresIn(settings);
  const dataDir = dataDirOf(settings);
  const address = settings.checkedText('advertise', parseAddress);
  const { restoreFrom } = await import('../../src/offline/index.js');
  const restored = await withProgress('restoring', (setProgress) => {
    const onProgress = (counter: number): void => setProgress(`restoring: event ${counter}`);
    return restoreFrom({ backupDirectory, dataDir, actor, address, point, erasures, onProgress });
  });
  warnOfOmissions(restored.cluster);
  for (const { backup } of restored.streams) warnIfStale(backup);
  const report = reportOf(restored, dataDir, actor, erasures !== undefined);
  await printResult(settings.flag('json') ? { actorId: actor, ...restored } : report);
}

function erasuresIn(settings: Settings): ExportedErasure[] | undefined {
  const erasures = settings.parsed('erasures', (path) =>
    readTextFile(path, LIMITS.snapshotBytes)
      .split('\n')
      .flatMap((line, at) => (line.trim() === '' ? [] : [erasureOf(line, at + 1)])),
  );
  if (erasures?.every(({ ranges }) => ranges.length === 0))
    warn('the --erasures file lists no events; check that it was exported from the right stream, after the erasure');
  return erasures;
}

function erasureOf(line: string, number: number): ExportedErasure {
  const isRange = (range: unknown): boolean =>
    Array.isArray(range) &&
    range.length === 2 &&
    range.every(Number.isSafeInteger) &&
    range[0] >= 1 &&
    range[0] <= range[1];
  try {
    const { incarnation, ranges } = JSON.parse(line);
    if (typeof incarnation === 'string' && Array.isArray(ranges) && ranges.every(isRange))
      return { incarnation, ranges };
  } catch {
    // The error below covers text that is not JSON too.
  }
  throw invalidArgument(`erasures: line ${number} was not written by "flotilla erasures export"`);
}

function pointIn(settings: Settings): RestorePoint | undefined {
  return settings.parsed('through', (text) => pointOf(text, Date.now()));
}

/** Parses a counter, an id or a time. A bare number is a counter, not Unix milliseconds. */
function pointOf(text: string, nowMs: number): RestorePoint {
  if (/^\d{1,16}$/.test(text)) return { kind: 'event', counter: Number(text) };
  if (!/^[\d.]+$/.test(text)) return { kind: 'time', utcMs: parsePointInTime(text, nowMs) };
  const id = parseEventId(text, 'through');
  return { kind: 'event', counter: id.counter, id };
}

function contentsText({ backup, erasedEvents, ...held }: RestoredLog, hasErasures: boolean): string {
  const leftOut = hasErasures || erasedEvents > 0 ? `; left out ${erasedText(erasedEvents)}` : '';
  return `${eventsText(held)} of stream ${backup.stream}, backed up ${backup.takenAt}${leftOut}`;
}

function reportOf(restored: Restored, dataDir: string, actor: number, hasErasures: boolean): string {
  const { directory, clusterId, streams, cluster } = restored;
  const lines = streams.map((log) => `  ${log.stream}: ${contentsText(log, hasErasures)}\n`);
  return `Actor ${actor} in ${directory} is the only member of the new cluster ${clusterId}. Its streams:
${lines.join('')}${accountsText(cluster?.accounts)}
What to do next:
1. Start it: flotilla -d ${dataDir} -A ${actor} …
   If the cluster was secured, pass its --cluster-key. Without it, anyone has full access.
2. Start additional nodes on empty directories, with this one as --peer-addr.
3. Restart the applications, and resume any webhooks.
`;
}
