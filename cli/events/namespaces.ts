import { type Command, Option } from 'commander';
import { compileGlob } from '../../src/event/index.ts';
import { addConsistencyOption, consistencyOf } from '../io/consistency.ts';
import { clientCommand, Settings, withReader } from '../io/options.ts';
import { Output } from '../io/output.ts';

const HELP = `Counts cover the retained events known to the responding node.

Examples:
  $ flotilla namespaces
  $ flotilla namespaces '/food/**' --limit 20
  $ flotilla namespaces --after /food/lunch --json`;

/** `flotilla namespaces`: lists a stream's namespaces with their event counts. */
export function namespacesCommand(): Command {
  const command = clientCommand('namespaces', 'list namespaces with their event counts and id ranges', HELP)
    .argument('[glob]', 'namespaces to list (default: all except system namespaces)')
    .addOption(new Option('-n, --namespace <glob>').hideHelp())
    .option('--after <namespace>', 'start after this namespace')
    .option('-l, --limit <number>', 'maximum number of namespaces (0 for no limit)')
    .option('--json', 'print one JSON object per namespace');
  return addConsistencyOption(command).action(async (argument: string | undefined) => {
    const settings = new Settings(command);
    if (argument !== undefined) {
      if (settings.isFlagGiven('namespace'))
        settings.reject('namespace', 'specify one glob, as an argument or with -n');
      settings.checkedArgument('glob', () => compileGlob(argument, 'glob'));
    }
    const glob = argument ?? settings.checkedText('namespace', compileGlob);
    const options = {
      after: settings.text('after'),
      limit: settings.integer('limit', 0, Number.MAX_SAFE_INTEGER),
      consistency: consistencyOf(settings),
    };
    const json = settings.flag('json');
    const output = new Output();
    await withReader(settings, async (client) => {
      for await (const summary of client.namespaces(glob, options)) {
        if (output.closed) break;
        const { namespace, count, firstId, lastId } = summary;
        const line = json ? JSON.stringify(summary) : `${namespace}  ${count}  ${firstId}  ${lastId}`;
        await output.write(`${line}\n`);
      }
    });
    await output.flush();
  });
}
