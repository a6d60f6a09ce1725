import type { Command } from 'commander';
import { compileGlob } from '../../src/event/index.js';
import { clientCommand, Settings, withReader } from '../io/options.js';
import { escapeControls, escapeControlsInJson, Output } from '../io/output.js';

const HELP = `Examples:
  $ flotilla namespaces
  $ flotilla namespaces '/food/**' --limit 20
  $ flotilla namespaces --after /food/lunch --json

Counts are of the events that are there now, as the node that answers knows them.`;

/** `flotilla namespaces`: what a stream holds, by namespace. */
export function namespacesCommand(): Command {
  const command = clientCommand(
    'namespaces',
    'list namespaces, with the number of their events and the first and last id',
    HELP,
  )
    .argument('[glob]', "namespaces to list (default: /**/*, which is everything but the system's)")
    .option('--after <namespace>', 'begin behind this namespace')
    .option('-l, --limit <number>', 'end after so many namespaces (0: no limit)')
    .option('--json', 'print each as JSON on a line');
  return command.action(async (glob: string | undefined) => {
    const settings = new Settings(command);
    if (glob !== undefined) settings.checkedArgument('glob', () => compileGlob(glob, 'glob'));
    const options = { after: settings.text('after'), limit: settings.integer('limit', 0, Number.MAX_SAFE_INTEGER) };
    const json = settings.flag('json');
    const output = new Output();
    await withReader(settings, async (client) => {
      for await (const summary of client.namespaces(glob, options)) {
        if (output.closed) break;
        const { namespace, count, firstId, lastId } = summary;
        const line = json ? JSON.stringify(summary) : `${namespace}  ${count}  ${firstId}  ${lastId}`;
        const escaped = json ? escapeControlsInJson(line) : escapeControls(line);
        await output.write(`${output.isTerminal ? escaped : line}\n`);
      }
    });
    await output.flush();
  });
}
