import type { Command } from 'commander';
import { parseBoolean } from '../src/base/index.ts';
import { readsVariable, variableName } from './io/environment.ts';
import { Settings } from './io/options.ts';

/** The verbs that delete or overwrite data, settings, positions or credentials. */
const DESTRUCTIVE =
  / (?:delete|remove|revoke|cancel|discard-snapshots|set|reset|rebuild|seek|skip|rotate|rotate-secret|password)$/;

/**
 * Stops a command that would run for real although the environment asks for a dry run. A warning would come too late.
 * `name` is the command as typed, without `flotilla`.
 */
export function checkDryRunVariable(command: Command, name: string): void {
  const variable = variableName('dry-run');
  if (parseBoolean(process.env[variable] || 'false') === false || readsVariable(command, 'dry-run')) return;
  const settings = new Settings(command);
  const has = (option: string): boolean => command.options.some((each) => each.name() === option);
  const problem = `${variable} is set, but "flotilla ${name}"`;
  const remedy = 'unset the variable to run it for real';
  if (has('dry-run')) {
    const isPreview =
      settings.flag('dry-run') ||
      (has('verify-only') && settings.flag('verify-only')) ||
      (has('yes-lose-events') && !settings.flag('yes-lose-events'));
    if (!isPreview) settings.fail(`${problem} does not read it; pass --dry-run, or ${remedy}`);
  } else if (DESTRUCTIVE.test(name)) settings.fail(`${problem} has no dry run; ${remedy}`);
}
