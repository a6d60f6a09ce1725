import { Command } from 'commander';
import { FlotillaError } from '../../src/base/index.ts';
import type { BackupPurge, Erasure, FlotillaClient, ReplicaPurge } from '../../src/client/index.ts';
import type { BackupErasureOptions, ExportedErasure } from '../../src/offline/index.ts';
import { collect } from '../command-word.ts';
import { earlierExport, erasuresIn } from '../data/erasure-file.ts';
import { confirm } from '../io/confirm.ts';
import { addLiteralOption } from '../io/literal-values.ts';
import { clientCommand, pathOf, Settings, withClient, withReader } from '../io/options.ts';
import { EXIT, eventsText, note, Output, printResult, sizeText, tableOf, warn, withProgress } from '../io/output.ts';
import { writeToFile } from '../io/output-file.ts';
import { type Selector, selectorOf } from './erasure-selector.ts';

const HELP = `Permanently erases the selected events, with their parked, dead and due copies. They are
hidden at once, and each replica then removes them from its files. An event must match
every kind of option. Asks for confirmation on a terminal, and otherwise requires --yes.

Examples:
  $ flotilla erase --tag customer:7 --dry-run
  $ flotilla erase --tag customer:7 --reason 'request 481' --yes --wait
  $ flotilla erase --subtree /customers/7 --max-events 100
  $ flotilla erase --id 481.2 --yes
  $ flotilla erase --tag customer:7 --backup /backups/default --yes`;

interface Listed {
  readonly erasure: Erasure;
  readonly backup: BackupPurge | undefined;
  readonly replicas: ReplicaPurge[];
}

interface Counts {
  readonly events: number;
  readonly copies: number;
}

/** `flotilla erase`: erases events from a stream, or from a backup. */
export function eraseCommand(): Command {
  const command = clientCommand('erase', 'permanently erase events', HELP)
    .option('-n, --namespace <glob>', 'erase matching namespaces; repeatable', collect)
    .option('--subtree <namespace>', 'erase this namespace and everything below it; repeatable, adds to -n', collect)
    .option('--tag <tag>', 'erase events that have this tag; repeat it to require several', collect)
    .option('--type <type>', 'erase events of this type; repeatable', collect)
    .option('--id <id>', 'erase the event with this id; repeatable', collect)
    .option('--exclude <glob>', 'keep the events of matching namespaces; repeatable', collect)
    .option('--max-events <number>', 'erase nothing, and exit with 5, if more events match')
    .option('--accept', 'erase by a tag even if a migration has not added it to all events')
    .option('--reason <text>', 'record why; it is stored and logged, so leave out personal data')
    .option('--backup <dir>', 'erase from one stream of this backup directory or URL instead of from the cluster')
    .option('--backup-key <file>', 'the key of an encrypted --backup URL')
    .option('--history <id>', 'the history to erase from, if the --backup URL has several')
    .option('--purge-now', 'delete the events from a --backup URL now, not after the purge delay')
    .option('--dry-run', 'only count the events')
    .option('-y, --yes', 'skip the confirmation prompt')
    .option('--wait', 'wait until every replica has purged the events')
    .option('--json', 'print the result as JSON');
  addLiteralOption(command);
  return command.action(async () => {
    const settings = new Settings(command);
    const selector = await selectorOf(settings);
    const directory = pathOf(settings, 'backup');
    for (const name of ['wait', 'reason', 'accept'])
      if (directory !== undefined && settings.isFlagGiven(name))
        settings.reject(name, 'cannot be combined with --backup');
    for (const name of ['backup-key', 'history', 'purge-now'])
      if (directory === undefined && settings.isFlagGiven(name)) settings.reject(name, 'requires --backup');
    if (settings.flag('dry-run') && settings.isFlagGiven('wait'))
      settings.reject('wait', 'cannot be combined with --dry-run');
    requireConsent(settings);
    if (directory !== undefined) await eraseBackup(settings, directory, selector);
    else await withClient(settings, (client) => eraseLive(settings, client, selector));
  });
}

function requireConsent(settings: Settings): void {
  if (!settings.flag('dry-run') && !settings.flag('yes') && !process.stdin.isTTY)
    settings.missing('yes', ': erasure is permanent');
}

function maxEventsOf(settings: Settings): number | undefined {
  return settings.integer('max-events', 0, Number.MAX_SAFE_INTEGER);
}

async function eraseLive(settings: Settings, client: FlotillaClient, selector: Selector): Promise<void> {
  const options = { maxEvents: maxEventsOf(settings), accept: settings.flag('accept') };
  if (!(await mayErase(settings, () => client.erase(selector, { dryRun: true, ...options })))) return;
  const reason = settings.text('reason');
  const erasure = await withProgress('erasing', () => client.erase(selector, { reason, ...options }));
  const isJson = settings.flag('json');
  const waits = settings.flag('wait');
  const outcome = isEmpty(erasure) ? 'matched no events' : `has hidden ${countText(erasure)}`;
  if (!isJson) await printResult(`Erasure ${erasure.id} ${outcome}\n`);
  if (settings.flag('yes')) warnIfEmpty(erasure);
  // Even an empty erasure starts a purge, which removes expired events from the disk.
  if (waits) await waitForPurge(erasure);
  if (isJson) await printResult({ ...erasure, purged: waits });
  else if (!isEmpty(erasure))
    await printResult(waits ? 'Every replica has purged them\n' : 'Follow the purge with "flotilla erasures list"\n');
}

async function eraseBackup(settings: Settings, directory: string, selector: Selector): Promise<void> {
  const { eraseInBackup } = await import('../../src/offline/index.ts');
  const { glob: globs, subtree: subtrees, ids, ...rest } = selector;
  const options: BackupErasureOptions = {
    directory,
    stream: settings.text('stream'),
    backupKey: settings.text('backup-key'),
    history: settings.text('history'),
    purgeNow: settings.flag('purge-now'),
    filter: { ...(globs && { globs }), ...(subtrees && { subtrees }), ...rest },
    ...(ids && { ids }),
    maxEvents: maxEventsOf(settings),
  };
  if (!(await mayErase(settings, () => eraseInBackup({ dryRun: true, ...options })))) return;
  const counts = await withProgress('erasing', () => eraseInBackup(options));
  await printResult(settings.flag('json') ? counts : `Erased ${countText(counts)} from ${directory}\n`);
  const { isObjectUrl } = await import('../../src/object-store/index.ts');
  if (isObjectUrl(directory) && !options.purgeNow && !isEmpty(counts))
    note(
      'Restores leave them out. The cluster deletes them after its purge delay; if it no longer runs, add --purge-now',
    );
  if (settings.flag('yes')) warnIfEmpty(counts);
}

/** Returns false after a dry run. Rejects with CANCELLED if the user declines. */
async function mayErase(settings: Settings, count: () => Promise<Counts>): Promise<boolean> {
  const dryRun = settings.flag('dry-run');
  if (!dryRun && settings.flag('yes')) return true;
  const { events, copies } = await withProgress('counting', count);
  const text = countText({ events, copies });
  warnIfEmpty({ events, copies });
  if (dryRun) await printResult(settings.flag('json') ? { events, copies, dryRun } : `Would erase ${text}\n`);
  else if (!(await confirm(`Permanently erase ${text}?`))) throw new FlotillaError('CANCELLED', 'nothing was erased');
  return !dryRun;
}

function isEmpty({ events, copies }: Counts): boolean {
  return events + copies === 0;
}

/** Only a warning, because repeating an erasure must succeed. */
function warnIfEmpty(counts: Counts): void {
  if (isEmpty(counts))
    warn('nothing matched: check the selector and --stream, unless the events are already erased or expired');
}

function waitForPurge(erasure: Erasure): Promise<void> {
  const reported = new Set<number>();
  return withProgress('purging', (say) =>
    erasure.purged({
      onProgress: (replicas) => {
        say(`purging: ${replicas.map(progressText).join(', ')}`);
        for (const { actorId, problem } of replicas) {
          if (problem === '' || reported.has(actorId)) continue;
          reported.add(actorId);
          warn(`waiting for node ${actorId}: ${problem}`);
        }
      },
    }),
  );
}

function countText({ events, copies }: Counts): string {
  const selected = eventsText(events);
  return copies === 0 ? selected : `${selected} and ${copies} ${copies === 1 ? 'copy' : 'copies'}`;
}

function progressText({ actorId, state, processedBytes, startsInMs }: ReplicaPurge): string {
  if (startsInMs !== undefined)
    return `node ${actorId} ${state} (purge starts in ${Math.ceil(startsInMs / 60_000)} min)`;
  return `node ${actorId} ${state}${processedBytes > 0 ? ` (${sizeText(processedBytes)})` : ''}`;
}

/** For example, "purged on nodes 1 and 2; node 3 unreachable". */
function purgeText(replicas: readonly ReplicaPurge[]): string {
  const pending = replicas.filter(({ state }) => state !== 'purged').map(progressText);
  if (pending.length === 0) return 'purged';
  const purged = replicas.filter(({ state }) => state === 'purged').map(({ actorId }) => actorId);
  const last = purged.pop();
  if (last === undefined) return pending.join(', ');
  const nodes = purged.length === 0 ? `node ${last}` : `nodes ${purged.join(', ')} and ${last}`;
  return `purged on ${nodes}; ${pending.join(', ')}`;
}

/** `flotilla erasures …`: shows and repeats past erasures. */
export function erasuresCommand(): Command {
  return new Command('erasures')
    .description('list, export and apply erasures')
    .addCommand(listCommand())
    .addCommand(exportCommand())
    .addCommand(applyCommand());
}

function listCommand(): Command {
  const help = 'Lists the newest first, as far as retention has kept them.\n\nExample:\n  $ flotilla erasures list';
  const command = clientCommand('list', 'list erasures and the progress of their purges', help)
    .option('-l, --limit <number>', 'maximum number of erasures (default: no limit)')
    .option('--json', 'print a JSON array');
  return command.action(async () => {
    const settings = new Settings(command);
    const limit = settings.integer('limit', 0, Number.MAX_SAFE_INTEGER);
    const listed = await withReader(settings, (client) => withReplicas(client, limit));
    if (settings.flag('json'))
      return await printResult(listed.map(({ erasure, ...progress }) => ({ ...erasure, ...progress })));
    const rows = listed.map(
      ({ erasure: { id, time, events, copies, account, reason, complete }, replicas, backup }) => {
        const inBackup = backup ? `; backup ${backup.state}` : '';
        const state = `${complete ? '' : 'incomplete; '}${purgeText(replicas)}${inBackup}`;
        return [String(id), time?.toISOString() ?? '', String(events), String(copies), account, state, reason];
      },
    );
    await printResult(tableOf([['ID', 'TIME', 'EVENTS', 'COPIES', 'ACCOUNT', 'STATE', 'REASON'], ...rows]));
    for (const { actorId, problem } of listed[0]?.replicas ?? [])
      if (problem !== '') warn(`node ${actorId}: ${problem}`);
  });
}

/** Lists the erasures with each replica's purge state. It polls once, because a poll waits for the slowest replica. */
async function withReplicas(client: FlotillaClient, limit: number | undefined): Promise<Listed[]> {
  const erasures: Erasure[] = [];
  for await (const erasure of client.erasures()) if (erasures.push(erasure) === limit) break;
  const report = (await erasures[0]?.poll()) ?? { replicas: [], backup: undefined };
  return erasures.map((erasure) => ({
    erasure,
    replicas: erasure.progressIn(report),
    backup: erasure.backupIn(report),
  }));
}

const EXPORT_HELP = `Writes the ids of one stream's erased events as JSON lines. Pass the file to "flotilla
restore --erasures" when you restore a backup that is older than an erasure, and to
"flotilla cluster recover --erasures".

Example:
  $ flotilla erasures export -o erasures.jsonl`;

function exportCommand(): Command {
  const command = clientCommand('export', 'write the list of erased events', EXPORT_HELP).option(
    '-o, --output <file>',
    'write to this file instead of stdout, and keep the erasures that it already lists',
  );
  return command.action(async () => {
    const settings = new Settings(command);
    const path = settings.text('output');
    const keyOf = ({ incarnation, ranges, expiredThrough }: ExportedErasure): string =>
      `${incarnation} ${ranges.join(' ') || expiredThrough}`;
    // Retention or a restore can make the stream forget an erasure that some backup still needs.
    const earlier = new Map(settings.parsed('output', earlierExport)?.map((each) => [keyOf(each), each]));
    const write = (output: Output): Promise<number> =>
      withReader(settings, async (client) => {
        for await (const erased of client.exportErasures()) {
          if (erased.incomplete) warn('retention has deleted the oldest erasures; keep your earlier exports too');
          await output.write(`${JSON.stringify(erased)}\n`);
          earlier.delete(keyOf(erased));
        }
        for (const erased of earlier.values()) await output.write(`${JSON.stringify(erased)}\n`);
        await output.flush();
        return EXIT.success;
      });
    await (path === undefined ? write(new Output()) : writeToFile(path, write));
  });
}

const APPLY_HELP = `Erases the events in the output of "flotilla erasures export" from a running stream that
was restored or recovered without that list. It reads the stream to find them.

Example:
  $ flotilla erasures apply --erasures erasures.jsonl --yes`;

function applyCommand(): Command {
  const command = clientCommand('apply', 'repeat exported erasures after a restore or recovery', APPLY_HELP)
    .option('--erasures <file>', 'the output of "flotilla erasures export"')
    .option('--dry-run', 'only count the events')
    .option('-y, --yes', 'skip the confirmation prompt')
    .option('--json', 'print the result as JSON');
  return command.action(async () => {
    const settings = new Settings(command);
    const list = erasuresIn(settings) ?? settings.missing('erasures', ': specify the exported list');
    requireConsent(settings);
    const { findListed } = await import('./listed-events.ts');
    await withClient(settings, async (client) => {
      const groups = await withProgress('searching', () => findListed(client, list));
      const erase = async (dryRun: boolean): Promise<Counts> => {
        const counts = { events: 0, copies: 0 };
        for (const ids of groups) {
          const { events, copies } = await client.erase({ ids }, { dryRun, reason: 'repeated from an exported list' });
          counts.events += events;
          counts.copies += copies;
        }
        return counts;
      };
      if (!(await mayErase(settings, () => erase(true)))) return;
      const counts = await withProgress('erasing', () => erase(false));
      await printResult(settings.flag('json') ? counts : `Erased ${countText(counts)}\n`);
    });
  });
}
