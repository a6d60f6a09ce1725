import { Command } from 'commander';
import {
  COUNT_UNITS,
  DURATION_UNITS,
  FlotillaError,
  HISTORIES,
  isUnlimited,
  LIMITS,
  parseQuantity,
  quantityHint,
  retentionHoldText,
  SIZE_UNITS,
  stringifyJson,
  type Units,
} from '../../src/base/index.ts';
import type {
  ClientOptions,
  EventSchema,
  FlotillaClient,
  Replica,
  StreamChanges,
  StreamInfo,
  StreamSummary,
} from '../../src/client/index.ts';
import { jsonSyntaxProblem, repeatedKey } from '../../src/codecs/index.ts';
import {
  checkPatterns,
  checkProducerName,
  checkStreamName,
  compileGlob,
  DEFAULT_STREAM,
} from '../../src/event/index.ts';
import { collect } from '../command-word.ts';
import { confirm } from '../io/confirm.ts';
import { clientCommand, listingCommand, Settings, streamOf, withClient, withReader } from '../io/options.ts';
import { note, printResult, tableOf, warn, withProgress } from '../io/output.ts';
import { readTextFile } from '../io/text-file.ts';
import { definitionsTable } from './definitions-table.ts';
import { confirmRetention, previewRetention, previewText } from './retention-preview.ts';

/** `flotilla stream …`: manages streams, their retention and their schemas. */
export function streamCommand(): Command {
  return new Command('stream')
    .description('create, list, show, configure and delete streams')
    .addCommand(createCommand())
    .addCommand(listCommand())
    .addCommand(showCommand())
    .addCommand(definitionsCommand())
    .addCommand(setCommand())
    .addCommand(discardSnapshotsCommand())
    .addCommand(deleteCommand());
}

const CREATE_HELP = `Each stream has its own order, ids, consumer groups and channels.

Examples:
  $ flotilla stream create orders
  $ flotilla stream create logs --replicas 1 --max-age 7d
  $ flotilla stream create jobs --max-age 7d --max-bytes 20GiB
  $ flotilla produce --stream orders -n /orders/1 -d '{"total":20}'`;

function createCommand(): Command {
  const command = addSettings(clientCommand('create', 'create a stream', CREATE_HELP).argument('<name>', 'stream name'))
    .option('--replicas <n>', 'number of replicas (default: 3, or all nodes if fewer)')
    .option('--json', 'print the stream as JSON');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name);
    const replicas = settings.integer('replicas', 1, LIMITS.streamReplicas);
    const options = { replicas, ...settingsOf(settings) };
    const schemas = schemasOf(settings);
    await checkSchemas(settings, schemas);
    const create = (client: FlotillaClient): Promise<StreamSummary> =>
      withProgress('creating the stream', () => client.createStream(name, options));
    const created = await withClient(settings, create);
    if (Object.keys(schemas).length > 0) await setFirstSchemas(settings, name, schemas);
    await printResult(settings.flag('json') ? created : `Created stream ${name}\n`);
  });
}

/** Finds invalid schemas before the stream exists. */
async function checkSchemas(settings: Settings, schemas: Record<string, EventSchema | null>): Promise<void> {
  for (const [glob, schema] of Object.entries(schemas)) {
    settings.checked('schema', () => checkPatterns(glob, 'schemas'));
    const { JsonSchema } = await import('../../src/schema/index.ts');
    const { refuseMisspelledKeywords } = await import('../../src/stream/index.ts');
    if (schema !== null) settings.checked('schema', () => new JsonSchema(JSON.stringify(schema)));
    settings.checked('schema', () => refuseMisspelledKeywords(schema));
  }
}

/** Schemas are stored in the stream's own log, so they take a second request. */
async function setFirstSchemas(settings: Settings, stream: string, schemas: StreamChanges['schemas']): Promise<void> {
  try {
    await withClient(settings, (client) => client.setStream({ schemas }), { stream });
  } catch (error) {
    note(`stream ${stream} was created, but may lack its schemas; run "flotilla stream set ${stream} --schema ..."`);
    throw error;
  }
}

function listCommand(): Command {
  const help = 'Example:\n  $ flotilla stream list';
  const command = listingCommand('list streams', help);
  return command.action(async () => {
    const settings = new Settings(command);
    const page = settings.page();
    const streams = await withReader(settings, (client) => client.streams(page));
    if (settings.flag('json')) return await printResult(streams);
    const rows = streams.map(({ name, incarnation, actorIds }) => [name, incarnation, actorIds.join(', ')]);
    await printResult(tableOf([['STREAM', 'INCARNATION', 'ACTORS'], ...rows]));
  });
}

const DEFINITIONS_HELP = `A typed client records its definitions with migrate().

Example:
  $ flotilla stream definitions orders`;

function definitionsCommand(): Command {
  const command = clientCommand('definitions', "list a stream's recorded event definitions", DEFINITIONS_HELP)
    .argument('[name]', 'stream name (default: --stream)')
    .option('--json', 'print a JSON array');
  return command.action(async (given: string | undefined) => {
    const settings = new Settings(command);
    const definitions = await withReader(settings, (client) => client.definitions(), streamNamed(settings, given));
    await printResult(settings.flag('json') ? definitions : definitionsTable(definitions));
  });
}

const DISCARD_HELP = `Each aggregate's next load replays its events and saves a new snapshot. No events are
deleted. Run it after revoking a key that may have saved a false state.

Example:
  $ flotilla stream discard-snapshots orders`;

function discardSnapshotsCommand(): Command {
  const command = clientCommand('discard-snapshots', "discard all of a stream's aggregate snapshots", DISCARD_HELP)
    .argument('[name]', 'stream name (default: --stream)')
    .option('--json', 'print the result as JSON');
  return command.action(async (given: string | undefined) => {
    const settings = new Settings(command);
    await withClient(settings, (client) => client.discardSnapshots(), streamNamed(settings, given, true));
    const name = given ?? settings.text('stream') ?? DEFAULT_STREAM;
    await printResult(
      settings.flag('json') ? { name, discarded: true } : `Discarded the aggregate snapshots of stream ${name}\n`,
    );
  });
}

const DELETE_HELP = `Permanently deletes the stream's events, consumer groups, channels and webhooks on all
nodes. Asks for confirmation on a terminal, and otherwise requires --yes.

Example:
  $ flotilla stream delete orders --yes`;

function deleteCommand(): Command {
  const command = clientCommand('delete', 'delete a stream and all its data', DELETE_HELP)
    .argument('<name>', 'stream name')
    .option('-y, --yes', 'skip the confirmation prompt');
  return command.option('--json', 'print the result as JSON').action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name, true);
    await requireConfirmation(settings, `Delete stream ${name} with all its events?`);
    await withClient(settings, (client) => client.deleteStream(name));
    await printResult(settings.flag('json') ? { name, deleted: true } : `Deleted stream ${name}\n`);
  });
}

/** Requires --yes or an interactive confirmation, and otherwise ends the command. */
async function requireConfirmation(settings: Settings, question: string): Promise<void> {
  if (settings.flag('yes')) return;
  if (!process.stdin.isTTY) settings.missing('yes', ': deletion is permanent');
  if (!(await confirm(question))) throw new FlotillaError('CANCELLED', 'nothing was deleted');
}

function checkName(settings: Settings, name: string, isDestructive = false): void {
  settings.checkedArgument('name', () => checkStreamName(name, 'name'));
  if (!settings.isFlagGiven('stream') || settings.text('stream')?.toLowerCase() === name.toLowerCase()) return;
  if (isDestructive) settings.reject('stream', `contradicts the argument "${name}"; name one stream`);
  warn(`--stream has no effect, because the argument names the stream "${name}"`);
}

const SHOW_HELP = `Examples:
  $ flotilla stream show
  $ flotilla stream show -H node2 --json`;

function showCommand(): Command {
  const command = clientCommand('show', "show a stream's size, replicas and settings", SHOW_HELP)
    .argument('[name]', 'stream name (default: --stream)')
    .option('--json', 'print a JSON object');
  return command.action(async (name: string | undefined) => {
    const settings = new Settings(command);
    const ask = (client: FlotillaClient): Promise<StreamInfo> =>
      withProgress('fetching the stream', () => client.stream());
    await print(settings, await withReader(settings, ask, streamNamed(settings, name)));
  });
}

const RETENTION_OPTIONS = ['max-events', 'max-bytes', 'max-age'] as const;

const CHANGES = [
  ...RETENTION_OPTIONS,
  'keep-unfinished',
  'reset-keep-unfinished',
  'history',
  'writer',
  'schema',
  'dead-letter',
] as const;

const SET_HELP = `Omitted settings are unchanged. Retention permanently deletes older events on all
replicas. Disk space is freed in the background. On a terminal, the command asks for
confirmation if a new limit would delete events.

With --schema GLOB=FILE, new events that match GLOB must contain JSON that satisfies
the JSON Schema in FILE. Existing events are not checked.

Examples:
  $ flotilla stream set --max-age 7d --dry-run
  $ flotilla stream set --max-age 7d
  $ flotilla stream set --max-events 1000000 --max-bytes none
  $ flotilla stream set --schema '/orders/**=order.schema.json'
  $ flotilla stream set --schema '/orders/**=none' --no-dead-letter`;

function setCommand(): Command {
  const about = "change a stream's retention, schemas or writer";
  const command = addSettings(clientCommand('set', about, SET_HELP))
    .argument('[name]', 'stream name (default: --stream)')
    .option('--reset-keep-unfinished', 'make the limits wait for the jobs of existing consumer groups (the default)')
    .option('--dry-run', 'only show which events the new limits would delete')
    .option('-y, --yes', 'skip the confirmation prompt')
    .option('--json', 'print the result as JSON');
  return command.action(async (name: string | undefined) => {
    const settings = new Settings(command);
    if (!CHANGES.some((change) => settings.isGiven(change)))
      settings.fail(`specify a setting to change: --${CHANGES.join(', --')}`);
    const changes = {
      ...settingsOf(settings),
      ...resetsOf(settings),
      schemas: schemasOf(settings),
    };
    const target = streamNamed(settings, name, true);
    const stream = name ?? streamOf(settings);
    // The question goes to stderr. A script that captures it would wait for an answer that nobody knows to give.
    const asks = !settings.flag('yes') && process.stdin.isTTY && process.stderr.isTTY;
    if (settings.flag('dry-run')) {
      const preview = await withReader(settings, (client) => previewRetention(client, changes), target);
      return await printResult(
        settings.flag('json') ? { ...preview, dryRun: true } : `${previewText(stream, preview)}\n`,
      );
    }
    if (asks) await withReader(settings, (client) => confirmRetention(client, stream, changes), target);
    const change = (client: FlotillaClient): Promise<StreamInfo> =>
      withProgress('changing the stream', () => client.setStream(changes));
    await print(settings, await withClient(settings, change, target));
  });
}

function addSettings(command: Command): Command {
  return command
    .option('--max-events <n>', 'number of events to retain, or none for no limit')
    .option('--max-bytes <size>', 'log size to retain, or none for no limit')
    .option('--max-age <duration>', 'how long to retain events, or none for no limit')
    .option('--keep-unfinished', 'make --max-age and --max-events also wait for the first consumer group')
    .option('--no-keep-unfinished', 'let the limits delete unfinished jobs')
    .option(
      '--history <history>',
      'partial if state and rules need only the retained events, or complete to serve them until one is removed',
    )
    .option('--writer <name>', 'allow only this named producer to append, or none to allow all')
    .option(
      '--schema <glob=file>',
      'JSON Schema for matching namespaces, or GLOB=none to remove it; repeatable',
      collect,
    )
    .option('--dead-letter', 'store invalid events under /$dead and report them to the producer')
    .option('--no-dead-letter', 'reject batches that contain invalid events');
}

function settingsOf(settings: Settings): StreamChanges {
  return {
    maxEvents: limitOf(settings, 'max-events', COUNT_UNITS, 'a whole number'),
    maxBytes: limitOf(settings, 'max-bytes', SIZE_UNITS, 'a size, such as 512MiB or 20GiB'),
    maxAgeMs: limitOf(settings, 'max-age', DURATION_UNITS, 'a duration with its unit, such as 90s, 12h or 7d'),
    keepUnfinished: settings.isGiven('keep-unfinished') ? settings.flag('keep-unfinished') : undefined,
    history: settings.word('history', HISTORIES),
    writer: writerOf(settings),
    deadLetters: settings.isGiven('dead-letter') ? settings.flag('dead-letter') : undefined,
  };
}

function resetsOf(settings: Settings): StreamChanges {
  if (!settings.flag('reset-keep-unfinished')) return {};
  if (settings.isGiven('keep-unfinished'))
    settings.reject('reset-keep-unfinished', 'contradicts --keep-unfinished and --no-keep-unfinished; specify one');
  return { keepUnfinished: null };
}

function writerOf(settings: Settings): string | null | undefined {
  const name = settings.text('writer');
  if (name === undefined || name.toLowerCase() === 'none') return name === undefined ? undefined : null;
  settings.checked('writer', () => checkProducerName(name, 'writer'));
  return name;
}

/** Parses a retention limit. Returns undefined if the option is not given, and null for no limit. */
function limitOf(
  settings: Settings,
  name: (typeof RETENTION_OPTIONS)[number],
  units: Units,
  what: string,
): number | null | undefined {
  const text = settings.text(name);
  if (text === undefined || isUnlimited(text)) return text === undefined ? undefined : null;
  const value = parseQuantity(text, units);
  if (value !== undefined && value >= 1 && Number.isSafeInteger(value)) return value;
  return settings.reject(
    name,
    `${JSON.stringify(text)} is not valid; expected ${what}, above 0, or none${quantityHint(text, units)}`,
  );
}

function schemasOf(settings: Settings): Record<string, EventSchema | null> {
  const schemas = new Map<string, EventSchema | null>();
  for (const text of settings.list('schema') ?? []) {
    const equals = text.lastIndexOf('=');
    const glob = text.slice(0, equals);
    const file = text.slice(equals + 1);
    if (equals < 1 || file === '') settings.reject('schema', `${JSON.stringify(text)} is not GLOB=FILE`);
    settings.checked('schema', () => compileGlob(glob));
    if (schemas.has(glob)) settings.reject('schema', `${JSON.stringify(glob)} appears twice`);
    schemas.set(glob, file.toLowerCase() === 'none' ? null : schemaIn(settings, file));
  }
  return Object.fromEntries(schemas);
}

function schemaIn(settings: Settings, file: string): EventSchema {
  const text = settings.checked('schema', () => readTextFile(file));
  try {
    const schema: unknown = JSON.parse(text);
    const repeated = repeatedKey(text);
    if (repeated !== undefined) throw new Error(`duplicate key ${JSON.stringify(repeated)}`);
    // "null" in a request removes a schema.
    if (schema === null) throw new Error('the schema is null; to remove a schema, use none as the file name');
    return schema as EventSchema;
  } catch (error) {
    const problem = text.trim() === '' ? 'it is empty; expected JSON' : jsonSyntaxProblem(text, error);
    return settings.reject('schema', `${file} is not a valid schema: ${problem}`);
  }
}

function streamNamed(settings: Settings, name: string | undefined, isDestructive = false): ClientOptions {
  if (name === undefined) return {};
  checkName(settings, name, isDestructive);
  return { stream: name };
}

async function print(settings: Settings, info: StreamInfo): Promise<void> {
  await printResult(settings.flag('json') ? info : textOf(info));
}

function replicaText({ actorId, leader, voter, lag, unreachable }: Replica): string {
  if (unreachable) return `actor ${actorId}, unreachable, lag ${lag ?? 'unknown'}`;
  const role = voter ? 'follower' : 'learner';
  return leader ? `actor ${actorId}, leader` : `actor ${actorId}, ${role}, lag ${lag ?? 'unknown'}`;
}

function unfinishedText(keepUnfinished: boolean | null): string {
  if (keepUnfinished === null) return 'kept for existing consumer groups';
  return keepUnfinished ? 'kept' : 'deleted by the limits';
}

function textOf(info: StreamInfo): string {
  const { name, incarnation, settings, firstId, lastId, events, storedBytes, beginIndex, replicas, snapshots } = info;
  const { maxEvents, maxBytes, maxAgeMs, keepUnfinished, schemas, deadLetters, writer } = settings;
  const rows: [string, string][] = [
    ['stream', name],
    ['incarnation', incarnation],
    ...(info.ancestors ?? []).map((each): [string, string] => [
      'ancestor',
      `${each.incarnation}, shared up to counter ${each.lastCounter}`,
    ]),
    ['first id', firstId ?? 'none'],
    ['last id', lastId ?? 'none'],
    ['events', String(events)],
    ['stored here', `${storedBytes} bytes, after log index ${beginIndex}`],
    ...(snapshots?.bytes ? ([['snapshots', `${snapshots.bytes} bytes`]] as [string, string][]) : []),
    ...replicas.map((replica): [string, string] => ['replica', replicaText(replica)]),
    ['max events', maxEvents === null ? 'none' : String(maxEvents)],
    ['max bytes', maxBytes === null ? 'none' : String(maxBytes)],
    ['max age', maxAgeMs === null ? 'none' : `${maxAgeMs} ms`],
    ['unfinished', unfinishedText(keepUnfinished)],
    ...(settings.history ? ([['history', settings.history]] as [string, string][]) : []),
    ...(info.retentionHold ? ([['held', retentionHoldText(info.retentionHold)]] as [string, string][]) : []),
    ...(info.scheduledHoldId
      ? ([['held', `until scheduled event ${info.scheduledHoldId} is due or cancelled`]] as [string, string][])
      : []),
    ...Object.entries(schemas).map(([glob, schema]): [string, string] => [
      'schema',
      `${glob} ${stringifyJson(schema)}`,
    ]),
    ...(deadLetters ? ([['dead letters', 'kept']] as [string, string][]) : []),
    ...(writer === null ? [] : ([['writer', writer]] as [string, string][])),
  ];
  return rows.map(([title, value]) => `${title.padEnd(13)}${value}\n`).join('');
}
