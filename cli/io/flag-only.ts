import type { Command } from 'commander';

/**
 * Options that are not read from the environment, because they were added to a released command when their variable
 * already applied to other commands. A script that sets FLOTILLA_CLIENT_LIMIT for `consume` must still get a complete
 * `export`.
 */
const FLAG_ONLY: readonly (readonly [commands: RegExp, options: string])[] = [
  [/^(?:produce|import|cluster (?:form|remove|transfer|drain)|group parked (?:replay|drop))$/, 'json'],
  [/^(?:(?:channel|group|webhook|stream|user) delete|user (?:create|password))$/, 'json'],
  [/^(?:key (?:rotate|revoke)|webhook rotate-secret)$/, 'json'],
  [/^(?:channel|context|group|key|stream|user|webhook) list$/, 'limit after'],
  [/^(?:key|user|token) create$/, 'group'],
  [/^consume$/, 'start'],
  [/^export$/, 'channel start start-at end-before end-at since until backwards last latest limit'],
  [/^import$/, 'exclude type where ignore-case'],
  [/^produce$/, 'type'],
  [/^stream create$/, 'schema dead-letter no-dead-letter'],
];

/** The options of a command that are not read from the environment. */
export function flagOnlyOptions(command: Command): string[] {
  const name = nameOf(command).replace(/^flotilla /, '');
  return FLAG_ONLY.flatMap(([commands, options]) => (commands.test(name) ? options.split(' ') : []));
}

function nameOf(command: Command): string {
  return command.parent === null ? command.name() : `${nameOf(command.parent)} ${command.name()}`;
}
