import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Command } from 'commander';

/** Imports a module from the `dist` directory of a built checkout. */
export async function importBuilt<Module>(root: string, path: string): Promise<Module> {
  return await import(pathToFileURL(join(root, 'dist', path)).href);
}

type Commands = Record<string, () => Command | Promise<Command>>;

/** Lists every command, alias, positional argument and flag of a built checkout, including hidden ones. */
export async function cliFlags(root: string): Promise<string[]> {
  const { COMMANDS } = await importBuilt<{ COMMANDS: Commands }>(root, 'cli/command-line.js');
  const entries: string[] = [];
  for (const [name, load] of Object.entries(COMMANDS)) entries.push(...entriesOf(name, await load()));
  return entries;
}

function entriesOf(name: string, command: Command): string[] {
  const flags = command.options.flatMap(({ short, long, required }) => {
    const flag = `${long}${required ? ' VALUE' : ''}`;
    return short === undefined ? [flag] : [flag, `${short} for ${long}`];
  });
  const positions = command.registeredArguments.flatMap(({ required }, position) => [
    `argument ${position + 1}`,
    ...(required ? [] : [`argument ${position + 1} is optional`]),
  ]);
  const aliases = command.aliases().map((alias) => `alias ${alias}`);
  return [
    name,
    ...[...aliases, ...positions, ...flags].map((entry) => `${name}: ${entry}`),
    ...command.commands.flatMap((child) => entriesOf(`${name} ${child.name()}`, child)),
  ];
}
