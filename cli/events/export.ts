import { type Command, Option } from 'commander';
import { FlotillaError } from '../../src/base/index.ts';
import type { FlotillaClient } from '../../src/client/index.ts';
import { DEFAULT_GLOB } from '../../src/event/index.ts';
import { clientCommand, pathOf, Settings, withReader } from '../io/options.ts';
import { EXIT, Output, warn, withProgress } from '../io/output.ts';
import { writeToFile } from '../io/output-file.ts';
import { cancelledAmong } from './cancellations.ts';
import { addReadOptions, type ConsumeJob, jobOf, runConsume } from './consume.ts';
import { SYSTEM_GLOBS, systemEventsText } from './system-globs.ts';

const HELP = `Exports the events that exist when the command starts, in the format of
"flotilla consume --json". Load them with "flotilla import".

Examples:
  $ flotilla export -o all.jsonl
  $ flotilla export --since 1h
  $ flotilla export -n '/orders/**' | gzip > orders.jsonl.gz`;

/** `flotilla export`: writes events as JSON lines. */
export function exportCommand(): Command {
  const command = addReadOptions(clientCommand('export', 'export events as JSON lines', HELP))
    .option('--system', 'include system events, such as dead letters and parked events')
    .addOption(new Option('--json').hideHelp())
    .option('-o, --output <file>', 'output file, which appears only when complete (default: stdout)');
  return command.action(async () => {
    const settings = new Settings(command);
    settings.flag('json');
    const requested = await jobOf(settings, { tail: false, json: true, verbose: false });
    const hasSystem = settings.flag('system');
    if (hasSystem && requested.channel !== undefined)
      settings.reject('system', 'cannot be combined with --channel, which has its own filter');
    const job = hasSystem ? { ...requested, glob: [requested.glob ?? DEFAULT_GLOB, SYSTEM_GLOBS].flat() } : requested;
    const file = pathOf(settings, 'output');
    process.exitCode = await withReader(settings, async (client) => {
      const omission = await omissionOf(client, job);
      const write = (output: Output): Promise<number> =>
        runConsume(client, job, output, async (events) => {
          const cancelled = await cancelledAmong(client, events);
          return (event) =>
            output.write(`${JSON.stringify(cancelled.has(event) ? { ...event.toJSON(), cancelled: true } : event)}\n`);
        });
      const exit = await (file === undefined || file === '-' || file === '/dev/stdout'
        ? write(new Output())
        : withProgress(`writing ${file}`, () => writeToFile(file, write)));
      if (exit !== EXIT.success) return exit;
      if (omission !== undefined) warn(omission);
      return exit;
    });
  });
}

/** Describes the system events in the exported range, unless the user chose the namespaces or the number of events. */
async function omissionOf(
  client: FlotillaClient,
  { json: _, verbose: __, ...read }: ConsumeJob,
): Promise<string | undefined> {
  if (read.glob !== undefined || read.channel !== undefined || read.limit || read.last) return undefined;
  let count = 0;
  try {
    for await (const events of client.readBatches({ ...read, glob: SYSTEM_GLOBS })) count += events.length;
  } catch (error) {
    // These errors need not stop the export: it may still succeed, or output the events before a corrupt one.
    if (
      !(error instanceof FlotillaError) ||
      !['INVALID_ARGUMENT', 'PERMISSION_DENIED', 'DATA_LOSS'].includes(error.code)
    )
      throw error;
    return `system events are omitted, and could not be counted: ${error.message}`;
  }
  return count === 0 ? undefined : `omitted ${systemEventsText(count)}; use --system to include them`;
}
