import { writeFileSync } from 'node:fs';
import { Command } from 'commander';
import { hasCredentials, MASK, maskSecrets, pageOf } from '../../src/base/index.ts';
import { type Contexts, loadContexts } from '../../src/node/config/index.ts';
import { isConnectionString, parseConnectionString } from '../../src/operations/index.ts';
import { addPageOptions, Settings } from '../io/options.ts';
import { printResult, tableOf } from '../io/output.ts';
import { contextFilePath, contextListText, readContexts } from './context-file.ts';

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

/** `flotilla context …`: manages named connection settings. */
export function contextCommand(): Command {
  return new Command('context')
    .description('list, show, select and delete saved connection settings')
    .addCommand(listCommand())
    .addCommand(showCommand())
    .addCommand(useCommand())
    .addCommand(deleteCommand());
}

function subcommand(name: string, description: string): Command {
  return new Command(name)
    .description(description)
    .option('--json', 'print the result as JSON')
    .addHelpText('after', HELP);
}

/** A context without its secrets. */
interface Summary {
  readonly name: string;
  readonly current: boolean;
  readonly host: string;
  readonly stream: string;
}

function summariesOf(contexts: Contexts | undefined): Summary[] {
  return [...(contexts?.byName ?? [])].map(([name, context]) => {
    const { host, stream } = addressOf(context.get('host') ?? 'localhost');
    return { name, current: name === contexts?.current, host, stream: maskSecrets(context.get('stream') ?? stream) };
  });
}

function addressOf(host: string): Pick<Summary, 'host' | 'stream'> {
  try {
    const { hosts, stream = 'default' } = parseConnectionString(host);
    return { host: hosts.join(), stream };
  } catch {
    return { host: hasCredentials(host) || isConnectionString(host) ? MASK : host, stream: 'default' };
  }
}

function textOf(summaries: readonly Summary[]): string {
  const rows = summaries.map(({ name, current, host, stream }) => [current ? '*' : '', name, host, stream]);
  return tableOf([['', 'NAME', 'HOST', 'STREAM'], ...rows]);
}

/** Returns a context and the text of the file that defines it. */
async function find(name: string): Promise<{ summary: Summary; text: string }> {
  const contexts = await readContexts();
  const summary = summariesOf(contexts).find((each) => each.name === name);
  if (contexts !== undefined && summary !== undefined) return { summary, text: contexts.text };
  throw new Error(
    `${contextFilePath()} has no context ${JSON.stringify(name)}${contextListText(contexts?.byName ?? new Map())}`,
  );
}

function listCommand(): Command {
  const command = subcommand('list', 'list contexts without their secrets; * marks the current one');
  return addPageOptions(command).action(async () => {
    const settings = new Settings(command);
    const summaries = pageOf(summariesOf(await readContexts()), settings.page()).items;
    await printResult(settings.flag('json') ? summaries : textOf(summaries));
  });
}

function showCommand(): Command {
  const command = subcommand('show', 'show a context without its secrets').argument('<name>', 'context name');
  return command.action(async (name: string) => {
    const { summary } = await find(name);
    await printResult(new Settings(command).flag('json') ? summary : textOf([summary]));
  });
}

function useCommand(): Command {
  const command = subcommand('use', 'set the current context').argument('<name>', 'context name');
  return command.action(async (name: string) => {
    const { withCurrentContext } = await loadContexts();
    // Written in place, which keeps the file's permissions and a symbolic link to it.
    writeFileSync(contextFilePath(), withCurrentContext((await find(name)).text, name));
    await printResult(new Settings(command).flag('json') ? { name, current: true } : `Switched to context ${name}\n`);
  });
}

function deleteCommand(): Command {
  const command = subcommand('delete', 'delete a context').argument('<name>', 'context name');
  return command.action(async (name: string) => {
    const { withoutContext } = await loadContexts();
    writeFileSync(contextFilePath(), withoutContext((await find(name)).text, name));
    await printResult(new Settings(command).flag('json') ? { name, deleted: true } : `Deleted context ${name}\n`);
  });
}
