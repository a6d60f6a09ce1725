import { readdirSync } from 'node:fs';
import { Argument, Command } from 'commander';
import { findWord } from '../src/base/index.ts';
import { findSubcommand } from './aliases.ts';
import { findCommandWord } from './command-word.ts';
import { COMMON_OPTIONS } from './io/options.ts';
import { EXIT, printResult } from './io/output.ts';

const SHELLS = ['bash', 'zsh', 'fish', 'powershell'] as const;

const HELP = `
Completes commands, options and file names. Add the line for your shell to its
startup file. Bash needs the bash-completion package.

Examples:
  $ source <(flotilla completion bash)
  $ source <(flotilla completion zsh)
  $ flotilla completion fish | source
  $ flotilla completion powershell | Out-String | Invoke-Expression`;

/** `flotilla completion`: prints a script that calls `flotilla complete -- WORDS` for each completion. */
export function completionCommand(): Command {
  const command: Command = new Command('completion')
    .description('print a shell completion script')
    .addArgument(new Argument('<shell>', SHELLS.join(', ')))
    .addHelpText('after', HELP);
  return command.action(async (text: string) => {
    const shell = findWord(SHELLS, text);
    if (shell === undefined)
      command.error(`error: argument <shell>: use ${SHELLS.join(', ')}`, { exitCode: EXIT.usage });
    (await import('@bomb.sh/tab')).script(shell, 'flotilla', 'flotilla');
  });
}

type Candidate = readonly [word: string, description?: string];

/** The completions of options and arguments that take fixed values, keyed by their placeholder. */
const WORDS: Readonly<Record<string, readonly string[]>> = {
  shell: SHELLS,
  order: ['namespace', 'all', 'none'],
  format: ['json', 'cloudevents'],
  where: ['beginning', 'end'],
};

/**
 * Handles a request from a completion script. The library's matcher is not used, because it supports neither aliases
 * nor file names, and assumes that a flag has the same arity in every command.
 */
export async function complete(program: Command, words: readonly string[]): Promise<void> {
  const { ShellCompDirective: directives } = await import('@bomb.sh/tab');
  const candidates = candidatesFor(program, words);
  const isOpen = candidates.some(([word]) => word.endsWith('/'));
  const directive = directives.ShellCompDirectiveNoFileComp | (isOpen ? directives.ShellCompDirectiveNoSpace : 0);
  await printResult(`${candidates.map(([word, text = '']) => `${word}\t${text}\n`).join('')}:${directive}\n`);
}

/** Returns the completions of the last word. `words` are the arguments after `flotilla`. */
export function candidatesFor(program: Command, words: readonly string[]): Candidate[] {
  const current = words.at(-1) ?? '';
  const command = commandAt(program, words.slice(0, -1));
  const server = command === program ? (findSubcommand(program, 'serve')?.options ?? []) : [];
  const options = [...command.options, ...server, ...(command.commands.length > 0 ? COMMON_OPTIONS : [])];
  const previous = words.at(-2) ?? '';
  const open = options.find(({ required, long, short }) => required && (long === previous || short === previous));
  let all: Candidate[];
  if (open !== undefined) all = valuesFor(/<(.*)>/.exec(open.flags)?.[1] ?? '', current);
  else if (current.startsWith('-'))
    all = [
      ...options.filter(({ hidden }) => !hidden).map(({ long = '', description }): Candidate => [long, description]),
      ['--help'],
    ];
  else if (command.commands.length === 0) all = valuesFor(command.registeredArguments[0]?.name() ?? '', current);
  else all = command.commands.map((each) => [each.name(), each.description()]);
  return [...new Map(all.map((each) => [each[0], each])).values()].filter(([word]) => word.startsWith(current));
}

function commandAt(command: Command, words: readonly string[]): Command {
  const { word = '', after } = findCommandWord(words, COMMON_OPTIONS);
  const child = findSubcommand(command, word);
  return child === undefined ? command : commandAt(child, after);
}

/** The Bash script expands its candidates, so names with shell syntax are not offered. */
const PLAIN_PATH = /^[\p{L}\p{N}_./@+,-]+$/u;

function valuesFor(placeholder: string, current: string): Candidate[] {
  if (!/^(?:file|dir|directory|backup)$/i.test(placeholder)) return (WORDS[placeholder] ?? []).map((word) => [word]);
  const folder = current.slice(0, current.lastIndexOf('/') + 1);
  try {
    return readdirSync(folder || '.', { withFileTypes: true })
      .map((entry): Candidate => [`${folder}${entry.name}${entry.isDirectory() ? '/' : ''}`])
      .filter(([path]) => PLAIN_PATH.test(path));
  } catch {
    // A directory that cannot be listed has no completions.
    return [];
  }
}
