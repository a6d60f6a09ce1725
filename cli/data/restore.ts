import { type Command, Option } from 'commander';
import { FlotillaError, LIMITS } from '../../src/base/index.ts';
import { parsePointInTime } from '../../src/codecs/index.ts';
import { checkStreamName, DEFAULT_STREAM, parseEventId } from '../../src/event/index.ts';
import { isObjectUrl } from '../../src/object-store/index.ts';
import type { RestorePoint, RestoreSelection } from '../../src/offline/index.ts';
import { actorIdOf, clientCommand, dataDirOf, Settings, withClient } from '../io/options.ts';
import { EXIT, printResult, sizeText, withLoggedProgress } from '../io/output.ts';
import { limitHeapOfTool } from '../server/heap.ts';
import { accountsText, nonEmpty } from './backup.ts';
import { HISTORY_OPTION, KEY_OPTION, verifyBucket } from './backups.ts';
import { erasuresIn } from './erasure-file.ts';
import { contentsText, printWarnings, retentionText, stepsText, streamLines } from './restore-report.ts';
import { verdictOf, verifyDirectory } from './restore-verify.ts';

const HELP = `With --data-dir and --actor-id, creates the only member of a NEW cluster. Start it
with the same options, then add nodes with --peer-addr. A single stream becomes the
stream "default". The backup of a whole cluster restores each stream under its name,
and the users and API keys. Start the node with the original cluster key.

With --into, creates a stream in a running cluster. The stream is not readable until
the restore is complete.

Event ids, timestamps, parents and consumer group positions are preserved. Each stream
gets a new incarnation. With --through, nothing later is restored, except erasures.

A time is a duration before now (90s, 15m, 2h, 7d) or ISO 8601 (UTC by default).

Examples:
  $ flotilla restore /backups/cluster --verify-only
  $ flotilla restore /backups/cluster --through 2h --dry-run
  $ flotilla restore /backups/cluster -d ./data -A 1 --through 2026-01-31T12:00:00Z
  $ flotilla restore s3://bucket/shop -d /var/lib/flotilla -A 1 --replace
  $ flotilla -H node1,node2 restore /backups/orders --into orders-all --no-retention`;

/** `flotilla restore`: restores a backup as a new node, or as a stream in a running cluster. */
export function restoreCommand(): Command {
  const command = clientCommand('restore', 'restore a backup as a new cluster or stream, or verify it', HELP)
    .argument('<backup>', 'backup directory, or the s3:// or file:// URL of a continuous backup', nonEmpty)
    .option('-d, --data-dir <dir>', 'data directory for the new node (default: .flotilla)')
    .option('-A, --actor-id <id>', 'actor id for the new node')
    .option('--into <stream>', 'restore as a new stream in a running cluster')
    .option('--source-stream <name>', "restore only this stream of a cluster's backup (default with --into: that name)")
    .option('--replicas <count>', 'number of replicas, with --into (default: 3, or all nodes if fewer)')
    .option(
      '--through <point>',
      'restore through the batch that contains this event (id or counter), or up to this time',
    )
    .addOption(noRetentionOption())
    .option('--erasures <file>', 'leave out the events in this output of "flotilla erasures export"')
    .option('--intact-only', 'restore a corrupt backup up to the first corrupt or missing file of each stream')
    .option(...KEY_OPTION)
    .option(...HISTORY_OPTION)
    .option('--replace', "take the original cluster's place in a continuous backup, instead of forking it")
    .option('--skip-erasure <id>', 'undo one erasure that a continuous backup has not purged yet (ID or STREAM:ID)')
    .option('--dry-run', 'show what would be readable, without restoring it')
    .option('--verify-only', 'verify the backup without restoring it')
    .option('--json', 'print a JSON object');
  return command.action(async (backup: string) => {
    const settings = new Settings(command);
    const into = settings.checkedText('into', (text) => checkStreamName(text, 'into'));
    checkCombination(backup, into, settings);
    if (settings.flag('verify-only')) {
      process.exitCode = await (isObjectUrl(backup) ? verifyBucket : verifyDirectory)(backup, settings);
      return;
    }
    const selection = selectionOf(backup, settings);
    if (into === undefined) requireUnit(selection, settings);
    if (settings.flag('dry-run')) await preview(selection, into, settings);
    else await (into === undefined ? restore(selection, settings) : restoreStream(selection, into, settings));
  });
}

/** A plain flag. Commander would otherwise invert it, and `Settings` would take its default for a given value. */
function noRetentionOption(): Option {
  const option = new Option('--no-retention', 'make events that retention had deleted readable, and lift the limits');
  option.negate = false;
  return option;
}

function checkCombination(backup: string, into: string | undefined, settings: Settings): void {
  const forbid = (names: string, why: string): void => {
    for (const name of names.split(' ')) if (settings.isFlagGiven(name)) settings.reject(name, why);
  };
  if (into === undefined) forbid('replicas', 'requires --into');
  else
    forbid(
      'data-dir actor-id verify-only replace',
      'cannot be combined with --into, which restores into a running cluster',
    );
  if (!isObjectUrl(backup))
    forbid(
      'backup-key history replace skip-erasure',
      'applies only to the s3:// or file:// URL of a continuous backup',
    );
  if (settings.isFlagGiven('source-stream')) forbid('replace', 'cannot be combined with --source-stream');
}

function selectionOf(backup: string, settings: Settings): RestoreSelection {
  return {
    backupDirectory: backup,
    backupKey: isObjectUrl(backup) ? settings.text('backup-key') : undefined,
    history: settings.text('history'),
    sourceStream: settings.checkedText('source-stream', (text) => checkStreamName(text, 'source-stream')),
    point: settings.parsed('through', (text) => pointOf(text, Date.now())),
    retention: !settings.flag('no-retention'),
    erasures: erasuresIn(settings),
    skipErasure: settings.text('skip-erasure'),
    intactOnly: settings.flag('intact-only'),
  };
}

/** A counter belongs to one stream. If none of a cluster's streams is named, the number may be meant as an age. */
function requireUnit({ backupDirectory, sourceStream, point }: RestoreSelection, settings: Settings): void {
  if (!isObjectUrl(backupDirectory) || sourceStream !== undefined || point?.kind !== 'event' || point.id) return;
  settings.reject(
    'through',
    `for an age, add a unit, as in ${point.counter}m. For an event, give its id, or add --source-stream`,
  );
}

function reading<Result>(
  doing: string,
  run: (onProgress: NonNullable<RestoreSelection['onProgress']>) => Promise<Result>,
): Promise<Result> {
  limitHeapOfTool();
  return withLoggedProgress(doing, (setProgress) =>
    run((_, { stream, bytes, of }) => setProgress(`${doing} ${stream}: ${sizeText(bytes)} of ${sizeText(of)}`)),
  );
}

/** A dry run also verifies the backup, so it has the output and exit code of --verify-only. */
async function preview(selection: RestoreSelection, stream: string | undefined, settings: Settings): Promise<void> {
  const { backupDirectory: location, point } = selection;
  // A dry run accepts the command line of the real one without warnings.
  for (const name of [
    'data-dir',
    'actor-id',
    'replicas',
    'replace',
    'host',
    'port',
    'api-key',
    'token',
    'ca',
    'cluster-key',
  ])
    settings.text(name);
  const { previewRestore } = await import('../../src/offline/index.ts');
  const previewing = reading('reading', (onProgress) => previewRestore({ ...selection, stream, onProgress }));
  const { streams, ...report } = await previewing.catch(async (error: unknown) => {
    if (error instanceof FlotillaError && error.code === 'DATA_LOSS' && !isObjectUrl(location))
      await verifyDirectory(location, settings);
    throw error;
  });
  const { cluster, history, warnings } = report;
  printWarnings(report, streams);
  if (cluster !== undefined && cluster.missingStreams.length > 0) process.exitCode = EXIT.failed;
  const isVerified = point === undefined && selection.intactOnly !== true;
  if (settings.flag('json')) {
    for (const { backup, ...restored } of streams)
      await printResult({ ...backup, ...(isVerified && { damages: [] }), restored, history, warnings });
    return;
  }
  const verdicts = streams.map(({ backup }) => verdictOf(backup, cluster));
  const lines = streams.map((each) =>
    streamLines(cluster ? each.backup.stream : (stream ?? DEFAULT_STREAM), each, selection),
  );
  await printResult(
    `${isVerified && history === undefined ? verdicts.join('') : ''}Nothing was restored. The streams would be:\n` +
      `${lines.join('')}${cluster ? accountsText(cluster.accounts) : ''}`,
  );
}

async function restoreStream(selection: RestoreSelection, stream: string, settings: Settings): Promise<void> {
  const replicas = settings.integer('replicas', 1, LIMITS.streamReplicas);
  const { restoreInto } = await import('../../src/offline/index.ts');
  const restored = await withClient(settings, (client) =>
    reading('restoring', (onProgress) => restoreInto({ ...selection, client, stream, replicas, onProgress })),
  );
  printWarnings(restored, [restored]);
  const text = `Stream ${stream} contains ${contentsText(stream, restored, selection)}.\n${retentionText(restored)}`;
  await printResult(settings.flag('json') ? restored : text + stepsText(restored.nextSteps));
}

async function restore(selection: RestoreSelection, settings: Settings): Promise<void> {
  const actor = actorIdOf(settings) ?? settings.missing('actor-id', ': specify the node to create');
  const dataDir = dataDirOf(settings);
  const replace = settings.flag('replace');
  const { restoreFrom } = await import('../../src/offline/index.ts');
  const restored = await reading('restoring', (onProgress) =>
    restoreFrom({ ...selection, dataDir, actor, replace, onProgress }),
  );
  const { directory, clusterId, streams, cluster, history, nextSteps } = restored;
  printWarnings(restored, streams);
  const text = [
    `Actor ${actor} in ${directory} is the only member of the new cluster ${clusterId}. Its streams:\n`,
    ...streams.map((log) => streamLines(log.stream, log, selection)),
    selection.sourceStream === undefined ? accountsText(cluster?.accounts) : 'Users and API keys were not restored.\n',
    history === undefined ? '' : `It is ${replace ? 'the successor' : 'a fork'} of history ${history}.\n`,
    stepsText(nextSteps),
  ];
  await printResult(settings.flag('json') ? { actorId: actor, ...restored } : text.join(''));
}

/** Parses a counter, an id or a time. A bare number is a counter, not Unix milliseconds. */
function pointOf(text: string, nowMs: number): RestorePoint {
  if (/^\d{1,16}$/.test(text)) return { kind: 'event', counter: Number(text) };
  if (!/^[\d.]+$/.test(text)) return { kind: 'time', utcMs: parsePointInTime(text, nowMs) };
  const id = parseEventId(text, 'through');
  return { kind: 'event', counter: id.counter, id };
}
