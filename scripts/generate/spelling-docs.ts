/** Generates the section of the CLI reference that lists the verbs and flags which `--help` hides. */
import type { Command, Option } from 'commander';
import { table } from '../markdown.ts';

type Spelling = readonly [hidden: string, meaning: string, command: string];

function spellingsOf(command: Command, path: string): Spelling[] {
  const family = path.replace(/ \S+$/, '');
  return [
    ...command.aliases().map((alias): Spelling => [alias, `\`${command.name()}\``, family]),
    ...command.options
      .filter(({ hidden }) => hidden)
      .map((option): Spelling => [option.long ?? option.flags, usualFlagOf(command, option), path]),
    ...command.commands.flatMap((child) => spellingsOf(child, `${path} ${child.name()}`)),
  ];
}

/** An alias has the description of the flag that it sets. */
function usualFlagOf(command: Command, { description }: Option): string {
  const usual = command.options.find((each) => !each.hidden && each.description === description);
  return usual === undefined ? '' : `\`${usual.long}\``;
}

export function spellingSections(commands: readonly Command[]): string[] {
  const spellings = commands.flatMap((command) => spellingsOf(command, command.name()));
  const rows = new Map<string, string[]>();
  for (const [hidden, meaning, command] of spellings.sort()) {
    const key = `${hidden} ${meaning}`;
    const earlier = rows.get(key)?.slice(2) ?? [];
    rows.set(key, [`\`${hidden}\``, meaning, [...earlier, `\`${command}\``].join(', ')]);
  }
  return [
    '## Hidden spellings',
    'These verbs and flags keep working, but `--help` and shell completion do not show them.',
    table(['Spelling', 'Alias of', 'Commands'], [...rows.values()]),
  ];
}
