/** Decides which options are read from FLOTILLA_CLIENT_ variables. */
import type { Command, Option } from 'commander';

export const ENVIRONMENT_PREFIX = 'FLOTILLA_CLIENT_';

const CONNECTION = 'host port stream api-key token ca cluster-key context verbose';
const FILTER = 'namespace exclude type tag any-of where ignore-case';
const DIRECTORY = 'data-dir actor-id';
const BENCH = 'duration size batch in-flight rate replicas json';
const GROUP = `order order-by order-by-tag ack-timeout max-deliveries backoff backoff-max max-in-flight
    max-in-flight-per-member`;
const WEBHOOK = `header header-file unique-ids order order-by order-by-tag format timeout max-deliveries
    backoff backoff-max on-undeliverable max-redirects max-per-minute`;
const RETENTION = 'max-events max-bytes max-age';

/**
 * The options that each command reads from the environment, besides {@link CONNECTION}. All commands share a variable,
 * so add an option only if a value meant for another command can do no harm: a script that sets FLOTILLA_CLIENT_LIMIT
 * for `consume` must still get a complete `export`.
 */
export const OPTED_IN: Readonly<Record<string, string>> = {
  produce: `namespace data file content-type metadata deliver-at delay if-none if-none-tag if-none-of
    after non-durable parent stdin ndjson`,
  backup: 'all json',
  restore: `${DIRECTORY} into replicas through erasures verify-only json backup-key`,
  'backups list': 'backup-key json',
  'backups verify': 'backup-key json',
  consume: `${FILTER} channel start-after start-at end-before end-at since until backwards last latest
    limit from-now tail non-durable json group`,
  get: 'json',
  trace: 'up depth limit json',
  export: `${FILTER} start-after system json output`,
  import: 'namespace keep-parents system-prefix dry-run',
  erase: 'reason dry-run yes wait json backup-key',
  'erasures list': 'limit json',
  namespaces: 'namespace after limit json',
  'cluster status': 'json',
  'cluster form': 'without',
  'cluster drain': 'end',
  'cluster safe-to-stop': 'wait strict json',
  'cluster balance': 'dry-run json',
  'cluster recover': `from ${DIRECTORY} yes-lose-events json`,
  doctor: 'stalled-after json',
  'bench produce': BENCH,
  'bench consume': `${BENCH} events`,
  'bench group': BENCH,
  'bench commands': `${BENCH} events`,
  inspect: `${DIRECTORY} json`,
  verify: `${DIRECTORY} json`,
  dump: `${DIRECTORY} through raft-group`,
  salvage: `${DIRECTORY} from raft-group backup json`,
  repair: `${DIRECTORY} from yes-lose-events json`,
  resync: DIRECTORY,
  'channel create': `${FILTER} json`,
  'channel list': 'json',
  'channel show': 'json',
  'group create': `${FILTER} ${GROUP} json start`,
  'group list': 'json',
  'group show': 'json',
  'group set': `${GROUP} json`,
  'group reset': 'to json',
  'group pause': 'json',
  'group resume': 'json',
  'group jobs list': 'limit json',
  'group jobs show': 'json',
  'group jobs cancel': 'json',
  'group jobs retry': 'id json',
  'group jobs park': 'id json',
  'group parked list': 'glob limit json',
  'group parked replay': 'glob limit dry-run',
  'group parked drop': 'glob limit dry-run',
  'webhook create': `${FILTER} ${WEBHOOK} json url start secret`,
  'webhook list': 'json',
  'webhook show': 'json',
  'webhook set': `${WEBHOOK} json url clear-headers`,
  'webhook test': 'json',
  'webhook attempts': 'limit json',
  'webhook pause': 'json',
  'webhook resume': 'json',
  'webhook rotate-secret': 'secret overlap',
  'webhook reset': 'to json',
  'webhook jobs list': 'limit json',
  'webhook jobs show': 'json',
  'webhook jobs cancel': 'json',
  'webhook jobs retry': 'id json',
  'webhook jobs park': 'id json',
  'webhook parked list': 'glob limit json',
  'webhook parked replay': 'glob limit dry-run json',
  'webhook parked drop': 'glob limit dry-run json',
  'projection list': 'json',
  'projection show': 'json',
  'projection rebuild': 'json history',
  'projection seek': 'json',
  'projection skip': 'json',
  'projection delete': 'json',
  'scheduled list': 'namespace limit json',
  'scheduled show': 'json',
  'scheduled cancel': 'json',
  'recurring set': 'json',
  'recurring list': 'json',
  'recurring show': 'json',
  'recurring pause': 'json',
  'recurring resume': 'json',
  'recurring trigger': 'json',
  'recurring delete': 'json',
  'stream create': `${RETENTION} keep-unfinished writer replicas json`,
  'stream list': 'json',
  'stream show': 'json',
  'stream set': 'writer schema dead-letter dry-run yes json',
  'stream discard-snapshots': 'json',
  'stream delete': 'yes',
  'key create': 'allow on namespace rate-limit json',
  'key list': 'json',
  'key show': 'json',
  'key rotate': 'overlap',
  'user create': 'allow on namespace rate-limit password',
  'user list': 'json',
  'user show': 'json',
  'user password': 'user password new-password',
  'token create': 'allow on namespace user password expires-in json',
  'context list': 'json',
  'context show': 'json',
  'context use': 'json',
  'context delete': 'json',
  sim: 'seed seeds steps json',
};

/**
 * Options that replace a stored filter or limit. Their variables apply only if no flag names a change, because the
 * command can then mean nothing else. Beside such a flag, they were probably set for a read or for `create`.
 */
const OPTED_IN_WITHOUT_FLAGS: Readonly<Record<string, string>> = {
  'group set': FILTER,
  'webhook set': FILTER,
  'stream set': RETENTION,
};

const NOT_A_CHANGE = `${CONNECTION} json yes dry-run`;

/** `without-flags` is explained at {@link OPTED_IN_WITHOUT_FLAGS}. */
export function variableUse(command: Command, option: string): 'always' | 'without-flags' | 'never' {
  const name = fullName(command).replace(/^flotilla /, '');
  if (lists(CONNECTION, option) || lists(OPTED_IN[name], option)) return 'always';
  return lists(OPTED_IN_WITHOUT_FLAGS[name], option) ? 'without-flags' : 'never';
}

/** Whether an option's variable applies to the parsed command line. */
export function readsVariable(command: Command, option: string): boolean {
  const use = variableUse(command, option);
  if (use !== 'without-flags') return use === 'always';
  return !command.options.some((each) => isOnCommandLine(command, each) && !lists(NOT_A_CHANGE, each.name()));
}

/** The options whose variables are documented: those that select a cluster or hold a secret. */
const DOCUMENTED = 'host port stream context ca api-key token cluster-key backup-key user password new-password secret';

const HELP_COLUMNS = 80;

/** The paragraph of a command's help that names its variables, if it has any. */
export function environmentHelp(command: Command): string {
  const names = command.options
    .map((option) => option.name())
    .filter((name) => lists(DOCUMENTED, name) && variableUse(command, name) === 'always')
    .map((name) => variableName(name).slice(ENVIRONMENT_PREFIX.length));
  if (names.length === 0) return '';
  const text = `Environment variables, with the prefix ${ENVIRONMENT_PREFIX}: ${names.join(', ')}.`;
  return `\n${command.createHelp().boxWrap(text, HELP_COLUMNS)}\n`;
}

export function isOnCommandLine(command: Command, option: Option): boolean {
  return command.getOptionValueSource(option.attributeName()) === 'cli';
}

export function variableName(option: string): string {
  return ENVIRONMENT_PREFIX + option.replaceAll('-', '_').toUpperCase();
}

function lists(options: string | undefined, option: string): boolean {
  return options?.split(/\s+/).includes(option) === true;
}

/** Returns the command's name as it is typed, including its parents. */
export function fullName(command: Command): string {
  return command.parent === null ? command.name() : `${fullName(command.parent)} ${command.name()}`;
}
