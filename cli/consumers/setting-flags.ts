/** The flags for the rows of `GROUP_SETTINGS`, which `flotilla group` and `flotilla webhook` share. */
import type { Command } from 'commander';
import {
  DURATION_UNITS,
  exactQuantity,
  GROUP_SETTINGS,
  type GroupSettingDefinition,
  type GroupSettingName,
  mapSettings,
} from '../../src/base/index.ts';
import { durationOf, type Settings } from '../io/options.ts';

export function addSettingFlags(
  command: Command,
  names: readonly GroupSettingName[],
  owner: 'group' | 'webhook',
): Command {
  for (const name of names) {
    const { kind, flag, summary, webhook, default: value }: GroupSettingDefinition = GROUP_SETTINGS[name];
    const help = owner === 'webhook' && typeof webhook === 'string' ? webhook : summary;
    const [placeholder, shown] =
      kind === 'duration' ? ['duration', exactQuantity(value, DURATION_UNITS)] : ['n', value];
    command.option(`--${flag} <${placeholder}>`, `${help} (default: ${shown})`);
  }
  return command;
}

export function settingFlags(names: readonly GroupSettingName[]): string[] {
  return names.map((name) => GROUP_SETTINGS[name].flag);
}

export function readSettingFlags<Name extends GroupSettingName>(
  settings: Settings,
  names: readonly Name[],
): Record<Name, number | undefined> {
  return mapSettings(names, (_, { kind, flag, max }) =>
    kind === 'duration' ? settings.parsed(flag, durationOf) : settings.integer(flag, 1, max),
  );
}

/** Uses the largest unit that gives a whole number. */
