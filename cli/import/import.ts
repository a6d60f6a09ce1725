import { crc32 } from 'node:zlib';
import type { Command } from 'commander';
import { invalidArgument } from '../../src/base/index.ts';
import type { FlotillaClient, ImportReceiver } from '../../src/client/index.ts';
import { compileFilter } from '../../src/codecs/index.ts';
import { checkGroupName, checkNamespace, queryItemsFrom } from '../../src/event/index.ts';
import { addFilterOptions, filterOf } from '../io/filter-options.ts';
import { clientCommand, openClient, Settings } from '../io/options.ts';
import { EXIT, eventsText, note, printResult, warn, withProgress } from '../io/output.ts';
import { untilInterrupted } from '../server/stop-requests.ts';
import { entriesIn, type Input } from './entries.ts';
import type { ImportJob, ImportRun } from './import-run.ts';
import type { Entry, InputOptions } from './input.ts';
import { InputFile } from './input-file.ts';
import { addInputOptions, inputOptionsOf } from './input-flags.ts';
import { NamedImport } from './named-import.ts';
import { Omissions } from './omissions.ts';
import { type Selection, selected } from './selection.ts';
import { UnnamedImport } from './unnamed-import.ts';
import { verify } from './verify.ts';

const HELP = `Reads CSV, TSV, JSON lines, and the output of PostgreSQL's \\copy and of "flotilla export",
"dump" and "salvage". --map sets namespace, type, data, data.KEY, dataBase64, contentType,
tag, tags, metadata, metadata.KEY, occurredAt, deliverAt, delayMs or parentId.

If an import stops, it reports the last imported line. With --name, the same command
continues from there, and later appends only the rows that were added to the file.

Events get new ids and timestamps. To preserve them, use "flotilla backup" instead.
With --name or --map, a row's timestamp is kept as occurredAt.

A parent id is remapped if the parent appears earlier in the import. Otherwise it is
dropped and counted. An event must wait for its parent's new id, so a long chain
takes one round trip per event unless you use --keep-parents.

Examples:
  $ flotilla import events.csv --name orders --map 'namespace=/orders/{order_id}' \\
      --map 'data={payload}' --map 'occurredAt={created_at}' --map 'tag=source:{id}'
  $ flotilla import -H other-cluster --name copy orders.jsonl
  $ flotilla import -H other-cluster --name copy orders.jsonl --verify
  $ flotilla export | flotilla import -H other-cluster`;

/** `flotilla import`: appends the rows of a file to a stream. */
export function importCommand(): Command {
  const command = addInputOptions(addFilterOptions(clientCommand('import', 'append events from a file', HELP)))
    .argument('[file]', 'file to read, or - for stdin (default: stdin)')
    .option('--name <name>', 'store the progress under this name, so that another run continues')
    .option('--verify', 'compare the input with the events of the named import, without appending')
    .option('--keep-parents', 'keep parent ids unchanged')
    .option('--system-prefix <namespace>', 'import system events below this namespace instead of skipping them')
    .option('--accept-receivers', 'import even if consumer groups or webhooks will receive the events')
    .option('--dry-run', 'validate the input without appending')
    .option('--json', 'print the result as JSON');
  return command.action(async (path: string | undefined) => {
    const settings = new Settings(command);
    const flags = await flagsOf(settings);
    const job = new CommandJob(flags, await InputFile.open(path === '-' ? undefined : path));
    // Like `produce`, an unnamed import stays connected to the node that the user specified.
    const client = await openClient(settings, flags.name === undefined ? { followLeader: false } : {});
    process.exitCode = await job.execute(client);
    // After an interrupt, close() would block on the pending batch.
    if (!job.signal.aborted) await client.close();
  });
}

interface ImportFlags extends Selection {
  readonly input: InputOptions;
  readonly name: string | undefined;
  /** Of the flags that shape the events. */
  readonly checksum: number;
  readonly verify: boolean;
  readonly keepParents: boolean;
  readonly acceptsReceivers: boolean;
  readonly dryRun: boolean;
  readonly json: boolean;
}

async function flagsOf(settings: Settings): Promise<ImportFlags> {
  const filter = await filterOf(settings);
  const { glob: globs, exclude, types, where, ignoreCase, tags, anyOf } = filter;
  const input = inputOptionsOf(settings);
  const name = settings.checkedText('name', (text) => checkGroupName(text, 'name'));
  const systemPrefix = settings.checkedText('system-prefix', (text) => checkNamespace(text, 'prefix'));
  if (settings.flag('verify') && name === undefined) settings.missing('name', ': --verify checks a named import');
  // Cursors store the checksum, so the filter and the zone keep the form in which 0.4.0 serialized them.
  const terms = { glob: globs, exclude, type: types, where, ignoreCase, tags, anyOf };
  const timeZone = input.timeZone && { name: input.timeZone.name, format: {}, offsetsByDay: {} };
  return {
    filter: compileFilter({
      globs,
      exclude,
      types,
      where,
      ignoreCase,
      tags,
      anyOf: anyOf && queryItemsFrom(anyOf, 'anyOf'),
    }),
    systemPrefix,
    input,
    name,
    checksum: crc32(JSON.stringify([terms, { ...input, timeZone }, systemPrefix])),
    verify: settings.flag('verify'),
    keepParents: settings.flag('keep-parents'),
    acceptsReceivers: settings.flag('accept-receivers'),
    dryRun: settings.flag('dry-run'),
    json: settings.flag('json'),
  };
}

function receiverText({ kind, name }: ImportReceiver): string {
  if (kind === 'hidden') return 'any matching consumer group or webhook that this account may not list';
  return `${kind === 'group' ? 'consumer group' : kind} "${name}"`;
}

/** Connects an import to its file, the signals and the terminal. */
class CommandJob implements ImportJob {
  private readonly flags: ImportFlags;
  private readonly file: InputFile;
  private readonly stop = new AbortController();
  private readonly receivers: ImportReceiver[] = [];
  readonly omissions = new Omissions(warn);
  readonly signal = this.stop.signal;
  readonly keepParents: boolean;
  readonly dryRun: boolean;
  onProgress: (count: number) => void = () => undefined;

  constructor(flags: ImportFlags, file: InputFile) {
    this.flags = flags;
    this.file = file;
    this.keepParents = flags.keepParents;
    this.dryRun = flags.dryRun;
  }

  /** Resolves to the exit code. */
  execute(client: FlotillaClient): Promise<number> {
    const { name, checksum, json } = this.flags;
    if (name !== undefined && this.flags.verify) return verify(client, this, name, json);
    return this.report(
      name === undefined ? new UnnamedImport(client, this) : new NamedImport(client, this, name, checksum),
    );
  }

  async *entries(storedLine?: number): AsyncIterable<Entry[]> {
    const { flags, omissions } = this;
    omissions.clearCounts();
    const input = { storedLine, ...this.inputOf(this.file, warn) };
    yield* entriesIn(input, flags.input, omissions, (each) => selected(each, flags, omissions));
  }

  private inputOf(file: InputFile, onWarning?: (message: string) => void): Input {
    const { flags } = this;
    return {
      chunks: file.chunks(this.signal),
      isFinished: async (line, hidesTruncation) => {
        if (flags.verify) return true;
        if (flags.name !== undefined && (await file.isGrowing())) return false;
        if (hidesTruncation) onWarning?.(`line ${line} has no line break; check that the input is not cut off`);
        return true;
      },
      reopen: () => {
        const again = file.reopen();
        return again && this.inputOf(again);
      },
    };
  }

  readonly onReceivers = (receivers: readonly ImportReceiver[]): void => {
    this.receivers.push(...receivers);
    if (receivers.length === 0 || this.flags.acceptsReceivers) return;
    const problem =
      `${receivers.map(receiverText).join(', ')} would receive the imported events; if that is intended, or the ` +
      'handlers skip events marked with --map metadata.imported=true, add --accept-receivers. Otherwise, ' +
      'create new receivers after the import with --start end';
    if (!this.dryRun) throw invalidArgument(problem);
    warn(problem);
  };

  private async report(run: ImportRun): Promise<number> {
    const { dryRun, omissions, receivers } = this;
    const advice = this.flags.input.isPlain ? '' : '; to skip imported rows, use --from-line';
    let counts: { count: number; total?: number } = { count: 0 };
    let interruptedCode: number | undefined;
    try {
      interruptedCode = await withProgress('importing', (setProgress) => {
        this.onProgress = (count) => setProgress(`importing: ${eventsText(count)}`);
        return untilInterrupted(this.stop, async () => {
          counts = await run.run().catch((error) => (this.signal.aborted ? counts : Promise.reject(error)));
        });
      }).finally(() => omissions.warnOfCounts());
    } catch (error) {
      if (!dryRun) note(run.progressText(advice));
      throw error;
    }
    if (interruptedCode !== undefined) {
      note(dryRun ? 'interrupted' : `interrupted: ${run.progressText(advice)}`);
      return interruptedCode;
    }
    const { count, total = count } = counts;
    const text = dryRun ? `${eventsText(count)} can be imported` : `Imported ${eventsText(count)}`;
    const earlier = total > count ? `; other runs have imported ${total - count}` : '';
    const details = this.flags.input.isPlain ? {} : { dropped: omissions.summary(), receivers };
    await printResult(this.flags.json ? { ...counts, dryRun, ...details } : `${text}${earlier}\n`);
    return EXIT.success;
  }
}
