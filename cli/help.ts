/** Lays out the output of --help. */
import { type Command, Help, type HelpConfiguration } from 'commander';
import { CONNECTION_HEADING } from './io/options.ts';

const INTRODUCTION = `Usage: flotilla [command] [options]
A Raft-replicated, clustered event store.

Examples:
  $ flotilla dev --demo
  $ flotilla -p 3000 -d ./data
  $ flotilla produce -n /food/breakfast/eggs -d "I made some eggs"
  $ flotilla consume -n '/food/**' -t
  $ flotilla cluster status`;

const CLOSING = `Server options (flotilla serve --help lists all of them):
  -p, --port <PORT>            gRPC port for clients and peers (default: 3000)
  --host <HOST>                address to bind (default: 127.0.0.1)
  -d, --data-dir <DIR>         data directory (default: .flotilla)
  -A, --actor-id <ID>          unique id of this node; required with --peer-addr
  -P, --peer-addr <HOST:PORT>  address of another node; repeatable
  --config <FILE>              YAML configuration file

Run flotilla COMMAND --help for its options, or flotilla --version.`;

/** The text of `flotilla --help`. */
export function overviewOf(commands: readonly Command[]): string {
  const width = Math.max(...commands.map((command) => command.name().length));
  const sections = [...new Set(commands.map((command) => command.helpGroup()))].map((heading) => {
    const lines = commands
      .filter((command) => command.helpGroup() === heading)
      .map((command) => `  ${command.name().padEnd(width)}  ${command.description()}`);
    return [`${heading}:`, ...lines].join('\n');
  });
  return `${[INTRODUCTION, ...sections, CLOSING].join('\n\n')}\n`;
}

const standard = new Help();

const withoutAlias = (command: Command, text: string): string => text.replace(`|${command.alias()}`, '');

/** Leaves out the aliases of verbs, and lists a command's own options before the connection options. */
export const COMMAND_HELP: HelpConfiguration = {
  commandUsage: (command) => withoutAlias(command, standard.commandUsage(command)),
  subcommandTerm: (command) => withoutAlias(command, standard.subcommandTerm(command)),
  groupItems: (all, visible, headingOf) => {
    const own = all.filter((item) => headingOf(item) !== CONNECTION_HEADING);
    return standard.groupItems(own, visible, headingOf);
  },
};
