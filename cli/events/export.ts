import type { Command } from 'commander';
import { parseEventId } from '../../src/event/index.js';
import { addFilterOptions, filterOf } from '../io/filter-options.js';
import { clientCommand, pathOf, Settings, withReader } from '../io/options.js';
import { Output, withProgress } from '../io/output.js';
import { writeToFile } from '../io/output-file.js';
import { type ConsumeJob, runConsume } from './consume.js';

const HELP = `Ends at the end of the stream as of its start. The lines are those of
flotilla consume --json; flotilla import takes them in.

Examples:
  $ flotilla export -o all.jsonl
  $ flotilla export -n '/orders/**' | gzip > orders.jsonl.gz`;

/** `flotilla export`: events as JSON, one per line. */
export function exportCommand(): Command {
  const command = addFilterOptions(clientCommand('export', 'write events as JSON, one per line', HELP))
    .option('-s, --start-after <id>', 'begin behind this id (25 digits, or COUNTER.ACTOR)')
    .option('-o, --output <file>', 'where to (default: stdout); a file is there only when it is complete');
  return command.action(async () => {
    const settings = new Settings(command);
    const job: ConsumeJob = {
      ...(await filterOf(settings)),
      startAfter: settings.checkedText('start-after', (text) => parseEventId(text, 'start-after')),
      tail: false,
      json: true,
      verbose: false,
    };
    const file = pathOf(settings, 'output');
    process.exitCode = await withReader(settings, (client) =>
      file === undefined || file === '-' || file === '/dev/stdout'
        ? runConsume(client, job, new Output())
        : withProgress(`writing ${file}`, () => writeToFile(file, (output) => runConsume(client, job, output))),
    );
  });
}
