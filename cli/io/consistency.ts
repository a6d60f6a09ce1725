import type { Command } from 'commander';
import type { Settings } from './options.ts';

export function addConsistencyOption(command: Command): Command {
  return command.option('--consistency <mode>', 'confirmed (default) needs a majority; local accepts stale data');
}

export function consistencyOf(settings: Settings): 'confirmed' | 'local' | undefined {
  return settings.word('consistency', ['confirmed', 'local']);
}
