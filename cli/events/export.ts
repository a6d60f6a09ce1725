import type { Command } from 'commander';
import { clientCommand, pathOf, Settings, withReader } from '../io/options.js';
import { Output, withProgress } from '../io/output.js';
import { writeToFile } from '../io/output-file.js';
import { addReadOptions, jobOf, runConsume } from './consume.js';

const HELP = `Exports the events that exist when the command starts, in the format of
"flotilla consume --json". Load them with "flotilla import".

Examples:
  $ flotilla export -o all.jsonl
  $ flotilla export --since 1h
  $ flotilla export -n '/orders/**' | gzip > orders.jsonl.gz`;

/** `flotilla export`: events as JSON, one per line. */
export function exportCommand(): Command {
  const command = addReadOptions(clientCommand('export', 'export events as JSON lines', HELP))
    .option('--json', 'accepted for consistency; an export is always JSON')
    .option('-o, --output <file>', 'output file, which appears only when complete (default: stdout)');
  return command.action(async () => {
    const settings = new Settings(command);
    settings.flag('json');
    const job = await jobOf(settings, { tail: false, json: true, verbose: false });
    const file = pathOf(settings, 'output');
    process.exitCode = await withReader(settings, (client) =>
      file === undefined || file === '-' || file === '/dev/stdout'
        ? runConsume(client, job, new Output())
        : withProgress(`writing ${file}`, () => writeToFile(file, (output) => runConsume(client, job, output))),
    );
  });
}
