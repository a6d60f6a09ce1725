import type { Command } from 'commander';
import { importFrom } from './checkout-modules.ts';

type Commands = Record<string, () => Command | Promise<Command>>;

/** Lists every command, alias, positional argument and flag of a checkout, including hidden ones. */
export async function cliFlags(root: string): Promise<string[]> {
  const { COMMANDS } = await importFrom<{ COMMANDS: Commands }>(root, 'cli/command-line.ts');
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
