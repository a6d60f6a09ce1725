import { writeFileSync } from 'node:fs';
import { Command } from 'commander';
import { loadContexts } from '../../src/node/config/index.js';
import { printResult, tableOf } from '../io/output.js';
import { contextFilePath, listed, readContexts } from './context-file.js';

const HELP = `
A context stores a cluster's address and credentials. Define contexts in
~/.config/flotilla/config.yaml (or under $XDG_CONFIG_HOME), using the long names of
the connection options:

  current-context: production
  contexts:
    production:
      host: node1,node2
      ca: ca.pem
      api-key: flotilla-api-key-...
    here:
      host: localhost

Commands use the current context unless you pass --context. Flags and environment
variables override its values.

Example:
  $ flotilla context use production
  $ flotilla --context here cluster status`;

/** `flotilla context …`: clusters by name. */
export function contextCommand(): Command {
  return new Command('context')
    .description('list and select saved connection settings')
    .addCommand(listCommand())
    .addCommand(useCommand());
}

function listCommand(): Command {
  return new Command('list')
    .description('list contexts without their secrets; * marks the current one')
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
    .description('set the current context')
    .argument('<name>', 'context name')
    .addHelpText('after', HELP)
    .action(async (name: string) => {
      const path = contextFilePath();
      const contexts = await readContexts();
      if (contexts?.byName.has(name) !== true)
        throw new Error(`${path} has no context ${JSON.stringify(name)}${listed(contexts?.byName ?? new Map())}`);
      const { withCurrentContext } = await loadContexts();
      // In place: the file may be a link into a folder of such files, and keeps its permissions.
      writeFileSync(path, withCurrentContext(contexts.text, name));
      await printResult(`Switched to context ${name}\n`);
    });
}
