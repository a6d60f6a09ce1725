/** Names the right form for common mistakes that are not misspellings. */
import type { Command } from 'commander';
import { findSubcommand } from './aliases.ts';
import { backupsHint } from './command-word.ts';

/** Verbs of the TypeScript client and of similar tools, and the command for the same task. */
const INTENDED_COMMANDS: ReadonlyMap<string, string> = new Map([
  ['status', 'cluster status'],
  ['append', 'produce'],
  ['read', 'consume'],
  ['tail', 'consume --tail'],
  ['diagnose', 'doctor'],
]);

export function intendedCommand(word: string): string | undefined {
  return INTENDED_COMMANDS.get(word);
}

/** Returns a hint for the arguments that `command` could not parse. It quotes none, since they may be secrets. */
export function usageHint(command: Command): string | undefined {
  const [first = ''] = command.args;
  if (command.name() === 'flotilla backup') return backupsHint(first);
  const show = findSubcommand(command, 'show');
  if (show !== undefined && ['info', 'describe'].includes(first)) return `did you mean ${show.name()}?`;
  const namespace = command.options.find(({ long, hidden }) => long === '--namespace' && !hidden);
  if (namespace === undefined) return undefined;
  const excess = command.args.slice(command.registeredArguments.length);
  if (excess[0]?.startsWith('/')) return `pass the namespace with ${namespace.short ?? namespace.long}`;
  if (namespace.flags.endsWith('<glob>') && excess.some((arg) => /^--subtree(?:=|$)/.test(arg)))
    return "to select by glob, use -n /a -n '/a/**'";
  return undefined;
}
