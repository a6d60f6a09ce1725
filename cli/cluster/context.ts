import { writeFileSync } from 'node:fs';
import { Command } from 'commander';
import { loadContexts } from '../../src/node/config/index.js';
import { printResult, tableOf } from '../io/output.js';
import { contextFilePath, listed, readContexts } from './context-file.js';

const HELP = `
A context is a cluster and how to call it. They stand in ~/.config/flotilla/config.yaml,
or below $XDG_CONFIG_HOME, by the long names of the connection options:

  current-context: production
  contexts:
    production:
      host: node1,node2
      ca: ca.pem
      api-key: flotilla-api-key-...
    here:
      host: localhost

That in use holds for every command; --context chooses another one for one. What is on
the command line or in the environment wins.

Example:
  $ flotilla context use production
  $ flotilla --context here cluster status`;

/** `flotilla context …`: clusters by name. */
export function contextCommand(): Command {
  return new Command('context')
    .description('list the clusters that you have named, and choose one')
    .addCommand(listCommand())
    .addCommand(useCommand());
}

function listCommand(): Command {
  return new Command('list')
    .description('print all contexts, without their secrets; that in use has a *')
    .addHelpText('after', HELP)
    .action(async () => {
      const { current, byName } = (await readContexts()) ?? { current: undefined, byName: new Map() };
      const rows = [...byName].map(([name, context]) => [
        name === current ? '*' : '',
        name,
        context.get('host') ?? 'localhost',
        context.get('stream') ?? 'default',
      ]);
      await printResult(tableOf([['', 'NAME', 'HOST', 'STREAM'], ...rows]));
    });
}

function useCommand(): Command {
  return new Command('use')
    .description('have a context hold where none is named')
    .argument('<name>', 'the context')
    .addHelpText('after', HELP)
    .action(async (name: string) => {
      const path = contextFilePath();
      const contexts = await readContexts();
      if (contexts?.byName.has(name) !== true)
        throw new Error(`${path} has no context ${JSON.stringify(name)}${listed(contexts?.byName ?? new Map())}`);
      const { withCurrentContext } = await loadContexts();
      // In place: the file may be a link into a folder of such files, and keeps its permissions.
      writeFileSync(path, withCurrentContext(contexts.text, name));
      await printResult(`Commands call ${name} from now on\n`);
    });
}
