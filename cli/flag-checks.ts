import type { Command, Option } from 'commander';
import { DEFAULT_STREAM } from '../src/event/index.ts';
import { isAlias } from './aliases.ts';
import { similarName } from './command-word.ts';
import { checkDryRunVariable } from './dry-run-variable.ts';
import { ENVIRONMENT_PREFIX, isOnCommandLine, readsVariable, variableName, variableUse } from './io/environment.ts';
import { FILTER_OPTIONS } from './io/filter-options.ts';
import { checkRewrittenPaths } from './io/git-bash.ts';
import { Settings, unreadFlags } from './io/options.ts';
import { EXIT, warn } from './io/output.ts';

// The patterns below list the options that a script may override by repeating them. Repeating any other option is
// rejected, because its earlier value could have selected or protected data, or stated a condition or a permission.
const CONNECTION = /^(?:host|port|context|ca|api-key|token|cluster-key|user|(?:new-)?password|secret)$/;
const TUNING =
  /^(?:format|output|order|replicas|backoff.*|.*timeout|max-(?:deliveries|in-flight.*|per-minute|redirects))$/;
const INSPECTING = /^(?:get|trace|namespaces|inspect|sim)$| (?:list|show|status|attempts)$/;
const READING = /^(?:consume|export|dump)$/;
const RANGE = /^(?:limit|last|since|until|occurred-(?:since|until)|start.*|end-.*)$/;
/** These commands run nodes, and read no FLOTILLA_CLIENT_ variables. */
const SERVERS = /^(?:serve|dev)$/;
/** The server options that cannot be overridden by repeating them. */
const FINAL_ON_SERVER = /^(?:config|max-token-age)$/;

/** Commands that ignore --stream. `FAR_REACHING` is the subset that rejects it, because ignoring it could do harm. */
const CLUSTER_WIDE = /^(?:cluster |(?:key|user) (?!create)|stream list|restore)/;
const FAR_REACHING = /^(?:cluster (?:transfer|balance|drain|remove)|key revoke|user delete|restore)/;

/** Makes a command report the flags that would have no effect. `name` is the command as typed, without `flotilla`. */
export function addFlagChecks(command: Command, name: string, allCommands: () => Promise<Command[]>): void {
  for (const option of command.options) if (option.required && !isAlias(option)) watchValues(command, option, name);
  if (SERVERS.test(name) || command.commands.length > 0) return;
  command.hook('preAction', async () => {
    checkRewrittenPaths(command);
    checkDryRunVariable(command, name);
    if (CLUSTER_WIDE.test(name)) checkStream(command, name);
    for (const option of command.options) reportIgnoredVariable(command, option, name);
    if (name === 'group set' || name === 'webhook set') checkNewFilter(new Settings(command));
    await checkVariables(command, allCommands);
  });
  command.hook('postAction', () => {
    for (const option of unreadFlags(command))
      if (!isAlias(option) && option.name() !== 'verbose') warn(`${option.long} has no effect here`);
  });
}

function mayOverride(command: string, option: string): boolean {
  if (SERVERS.test(command)) return !FINAL_ON_SERVER.test(option);
  if (INSPECTING.test(command) || (READING.test(command) && RANGE.test(option))) return true;
  return CONNECTION.test(option) || TUNING.test(option);
}

function watchValues(command: Command, option: Option, name: string): void {
  const isOverridable = mayOverride(name, option.name());
  const values = new Set<string>();
  // Values can be secrets, so the messages do not quote them.
  command.on(`option:${option.name()}`, (value: string) => {
    checkSwallowedFlag(command, option, value);
    if (value.startsWith('=') && process.argv.includes(`${option.short}${value}`))
      command.error(`error: the "=" would be part of the value; write a space after ${option.short}`, {
        exitCode: EXIT.usage,
      });
    if (
      values.has(value) ||
      values.add(value).size === 1 ||
      Array.isArray(command.getOptionValue(option.attributeName()))
    )
      return;
    const problem = `option '${option.flags}' was given more than once`;
    if (!isOverridable) command.error(`error: ${problem}, but takes a single value`, { exitCode: EXIT.usage });
    warn(`${problem}; using the last value${option.short === '-H' ? '. Separate several hosts with commas' : ''}`);
  });
}

/** If a shell variable is empty, as in `--reason $REASON --dry-run`, the option takes the next flag as its value. */
function checkSwallowedFlag(command: Command, option: Option, value: string): void {
  const [flag] = value.split('=', 1);
  const swallowed = command.options.find(({ long, short }) => flag === long || value === short);
  if (swallowed === undefined || process.argv.includes(`${option.long}=${value}`)) return;
  const problem = `${flag} was taken as the value of ${option.long}; is that value missing?`;
  command.error(`error: ${problem} If not, write ${option.long}=VALUE`, { exitCode: EXIT.usage });
}

function checkStream(command: Command, name: string): void {
  if (command.getOptionValueSource('stream') !== 'cli') return;
  const settings = new Settings(command);
  const stream = settings.text('stream');
  const isDefault = stream?.toLowerCase() === DEFAULT_STREAM;
  if (stream === command.getOptionValue('into') || (isDefault && name === 'cluster transfer')) return;
  const advice = name === 'restore' ? '; select a stream with --source-stream, and name the target with --into' : '';
  const why = `does not apply to "flotilla ${name}"${advice}`;
  if (FAR_REACHING.test(name) && !isDefault) settings.reject('stream', why);
  warn(`--stream ${why}`);
}

function checkNewFilter(settings: Settings): void {
  if (FILTER_OPTIONS.filter((name) => settings.isGiven(name)).join() === 'ignore-case')
    settings.reject('ignore-case', 'replaces the whole filter; repeat its -n, --exclude, --type, --tag and --where');
}

function reportIgnoredVariable(command: Command, option: Option, name: string): void {
  const variable = variableName(option.name());
  if (!process.env[variable] || readsVariable(command, option.name()) || isOnCommandLine(command, option)) return;
  // These flags would not change the command's result either.
  if (option.name() === 'version' || (option.name() === 'yes' && isAlias(option))) return;
  const when = variableUse(command, option.name()) === 'never' ? '' : ' if a flag names a change';
  const problem = `${variable} does not apply to "flotilla ${name}"${when}; use ${option.long}`;
  const settings = new Settings(command);
  const effect = unsafeDefault(settings, name, option.name());
  if (effect !== undefined) settings.fail(`${problem}, or unset it to ${effect}`);
  warn(problem);
}

/**
 * What a command does without an option, if a warning would come too late. The variable may be meant for another
 * command, or for this one. Neither applying nor ignoring it is then safe.
 */
function unsafeDefault(settings: Settings, name: string, option: string): string | undefined {
  // A restore without the file brings erased events back.
  if (name === 'erasures export' && option === 'output') return 'print the list';
  if (name !== 'erase') return undefined;
  if (option === 'backup') return 'erase from the cluster';
  // Globs and subtrees add to each other. Every other term narrows the selection.
  const hasNamespaces = settings.isFlagGiven('namespace') || settings.isFlagGiven('subtree');
  const narrowing = ['tag', 'type', 'id', ...(hasNamespaces ? [] : ['namespace', 'subtree'])];
  return narrowing.includes(option) && !settings.flag('dry-run') ? 'erase everything that the flags select' : undefined;
}

const variablesOf = (command: Command): string[] => [
  ...command.options.map((option) => variableName(option.name())),
  ...command.commands.flatMap(variablesOf),
];

/** Reports likely typos: variables that resemble one of this command's variables and belong to no other command. */
async function checkVariables(command: Command, allCommands: () => Promise<Command[]>): Promise<void> {
  const suffixOf = (variable: string): string => variable.replace(/^FLOTILLA_(?:CLIENT_)?/, '').toLowerCase();
  const own = variablesOf(command);
  for (const [variable, value] of Object.entries(process.env)) {
    // Kubernetes sets FLOTILLA_PORT to a tcp:// URL for a service named flotilla.
    if (!variable.startsWith('FLOTILLA_') || own.includes(variable) || !value || value.startsWith('tcp://')) continue;
    // This one selects the cluster. It is not a misspelled variable of a webhook's --url.
    if (variable === 'FLOTILLA_URL') continue;
    const similar = similarName(suffixOf(variable), own.map(suffixOf))?.replaceAll('_', '-');
    const option = command.options.find((each) => each.name() === similar);
    if (option === undefined || command.getOptionValue(option.attributeName()) !== undefined) continue;
    const intended = variableName(option.name());
    if (process.env[intended]) continue;
    const isStray = variable.startsWith(ENVIRONMENT_PREFIX)
      ? !(await allCommands()).flatMap(variablesOf).includes(variable)
      : suffixOf(variable) === suffixOf(intended);
    const remedy = readsVariable(command, option.name()) ? intended : option.long;
    if (!isStray) continue;
    const problem = `${variable} has no effect; did you mean ${remedy}?`;
    // A variable without the full prefix may belong to the application, so only a stream is worth a refusal.
    if (variable.startsWith(ENVIRONMENT_PREFIX) || option.name() === 'stream')
      new Settings(command).fail(`${problem} If not, unset it, or pass ${option.long}`);
    warn(problem);
  }
}
